"""A gateway's clients keep their connections while an operator replaces a node, or the gateway's password."""

import signal

import pytest

from gateway import start_gateway
from kvtest import eventually, free_ports
from leadertest import followers, leader_port, start_cluster, wait_leader, wait_voters
from resumetest import Traffic
from securitytest import PASSWORD, Client, SafeLab, replace_text
from sentineltest import PATIENT

OWN_PASSWORD = "the-password-of-the-gateway"


def test_a_leader_that_has_never_met_a_dead_member_keeps_receipts(kv):
    cluster = start_cluster(kv, **PATIENT)
    dead = followers(cluster)[0].kill()
    survivors = [node for node in cluster if node is not dead]
    new = kv.node("new", port=dead.port, leader_port=leader_port(dead), peers=dead.options["peers"],
                  data_dir=kv.directory / "new.data", leader_priority=1, **PATIENT)
    nodes = [*survivors, new]
    wait_voters(nodes, 60)

    def new_leads():
        if (leader := wait_leader(nodes)) is not new:
            leader.cmd("FAILOVER")
        return leader is new
    eventually(new_leads, 60, "the new node leads")
    gateway = start_gateway(kv, nodes)
    with Traffic([gateway], lambda one: one.client()) as traffic:
        traffic.wait_progress([gateway])
        new.kill()
        traffic.wait_progress([gateway])
    assert gateway.not_resumed() == {}
    with gateway.client() as conn:
        traffic.check(conn, undisturbed=[gateway])


@pytest.fixture
def safe(tmp_path):
    with SafeLab(tmp_path) as lab:
        replace_text(tmp_path / "gateway.secret", OWN_PASSWORD)
        replace_text(tmp_path / "kv.acl", f"user gateway on >{OWN_PASSWORD} +gateway")
        yield lab


def test_it_needs_no_signal_if_both_files_get_a_new_password(safe):
    acl, secret = safe.directory / "kv.acl", safe.directory / "gateway.secret"
    node = safe.node(leader_port=free_ports(1)[0], acl_file=acl)
    gateway = start_gateway(safe, [node], gateway_user="gateway", gateway_password_file=secret)
    with Client(gateway.host, gateway.port, login=(PASSWORD,)) as conn:
        for count in (1, 2):  # the gateway's first look at its files may come just in time
            replace_text(secret, f"{OWN_PASSWORD}{count}")
            replace_text(acl, f"user gateway on >{OWN_PASSWORD}{count} +gateway")
            node.send_signal(signal.SIGHUP)
            eventually(lambda n=count: gateway.metrics()["simplekv_gateway_leader_connections_total"] > n, 30,
                       "it logs in again")
            assert "wrong user name or password" not in gateway.log()
            assert conn.value("INCR", "n") == count
