"""The CPU time for large values, in a cache whose keys are overwritten again and again."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from batches import connected, encode
from cpu import cpu_us
from programs import DRAW, noise
from rounds import Plan, Series
from store import Store

SIZES = {"10 KB": 10**4, "100 KB": 10**5, "1 MB": 10**6}
DATA_BYTES, CONNECTIONS = 64 * 10**6, 10


def requests(command: str, keys: int, size: int) -> list[bytes]:
    """One for each key. The value is new, because a repeated write changes nothing."""
    rest = [noise(size), "EX", "3600"] if command == "SET" else []
    return [encode([[command, f"page:{key}", *rest]]) for key in DRAW.sample(range(keys), keys)]


def measure(title: str, commands: Sequence[str], stores: list[Store], plan: Plan) -> Iterator[Series]:
    """`title` says what is special about the servers. The first command must be SET."""
    batches: list[bytes] = []
    with connected(stores, CONNECTIONS) as clients:
        for name, size in SIZES.items():
            keys = max(DATA_BYTES // size // plan.scale, 1)
            for command in commands:
                def prepare() -> None:
                    batches[:] = requests(command, keys, size)

                yield Series(f"`{command}` of {name}, {title}",
                             cpu_us(stores, plan, lambda store: clients[store].send(batches), keys, prepare))
            for store in stores:
                store.client.delete(*(f"page:{key}" for key in range(keys)))
