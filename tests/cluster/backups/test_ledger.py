"""Random sequences of backup, write, flush, reshard, wipe, restore, import, move and cancel: see ledger.py.

KV_LEDGER_STEPS  how many steps a run has [30]
KV_SEED          repeats the steps of a run"""

import os
from contextlib import ExitStack

import pytest

from ledger import MoveOperator, ShardOperator
from seeds import one_seed

STEPS = int(os.environ.get("KV_LEDGER_STEPS") or (300 if os.environ.get("KV_LONG") else 30))


@pytest.mark.parametrize("operator", [ShardOperator, MoveOperator], ids=["shards", "moves"])
def test_a_tool_refuses_and_loses_nothing_or_clients_read_all_data(kv, operator):
    with ExitStack() as stack:
        operator(kv, stack, one_seed()).run(STEPS)
