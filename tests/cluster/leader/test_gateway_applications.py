"""Sidekiq, Celery, BullMQ, node-redis and redis-py behind a gateway. tests/bench/jobs.py is the long version."""

from gateway import start_gateway
from kvtest import SLOWNESS
from leadertest import start_cluster
from unchanged import Application, Applications, Nodes, suffer

NAMES = ("Sidekiq", "Celery", "BullMQ", "node-redis", "redis-py")
TIMEOUT_S = 60 * SLOWNESS
SLOW_NETWORK = "performing extremely poorly"  # Sidekiq's warning on a busy machine
HARM = ("closed connections", "hangs", "lost jobs", "doubled jobs", "miscounted increments", "missed messages",
        "doubled messages")


def test_applications_notice_neither_kills_nor_a_rolling_restart(kv, node_packages, tmp_path):
    # With this timeout, the survivors stay together on a busy machine, too.
    cluster = start_cluster(kv, leader_timeout="20s")
    gateway = start_gateway(kv, cluster)
    with Applications(tmp_path, node_packages, [gateway.port], timeout_s=TIMEOUT_S, names=NAMES) as applications:
        suffer(Nodes(cluster), applications.start(), kills=5, restarts=1)
        assert gateway.not_resumed() == {} and gateway.resumed() > 0
        counts = applications.finish(gateway.port, TIMEOUT_S)
        assert not [error for one in applications.all for error in one.errors if SLOW_NETWORK not in error]
        assert not {(name, row): its[row] for name, its in counts.items() for row in HARM if its[row]}
        assert not [one.name for one in applications.all if one.flows["job"].missing(applications.begin_s)]


def test_the_counting_sees_what_is_lost_and_doubled(tmp_path):
    application = Application("redis-py", tmp_path, {})
    application.path.write_text("""\
1 accepted job lost
1 accepted job twice
1 accepted job late
2 done job twice
3 done job twice
40 done job late
1 counted incr 1
2 error incr it may have run
3 counted incr 3
4 counted incr 5
5 counted incr 5
any other output
6 done job half a li""")
    jobs, counter = application.read().flows["job"], application.flows["incr"]
    assert (jobs.missing(0), jobs.doubled(), jobs.late()) == ({"lost"}, {"twice"}, {"late"})
    assert (counter.miscounted, len(application.errors), jobs.longest_pause_s(0, 50)) == (2, 2, 37)
