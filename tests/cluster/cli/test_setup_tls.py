"""The CA of init --tls, and the one certificate of 0.8.0."""

import re
import shutil
import signal
import ssl
import subprocess
from pathlib import Path

from kvtest import BINARY, FAKETIME, REPOSITORY, eventually
from olddata import DATA
from setuptest import Machine, Site, address, begin, environment, site_fixture  # noqa: F401


def test_one_file_trusts_two_clusters_and_a_machine_at_a_new_address(site: Site, tmp_path: Path) -> None:
    staging, production, new = site.machines()
    staging.run("init", "--tls", staging.host)
    token = production.run("init", "--tls", production.host, address(9)).stdout
    production.start()
    new.join(token, "--replace", address(9))
    production.kill()
    both = tmp_path / "both.crt"
    both.write_text(staging.files()["cluster.crt"] + production.files()["cluster.crt"])
    for machine in staging, production, new:
        machine.start()
        assert machine.is_trusted_by(both) and machine.is_trusted_by(both, "localhost")
    assert new.is_trusted_by(both, production.host) and not new.is_trusted_by(staging.home / "cluster.crt")
    assert new.files()["machine.key"] != production.files()["machine.key"]


def test_a_certificate_is_renewed_only_if_it_expires_soon_or_lacks_the_address(site: Site) -> None:
    machine = site.machine(1)
    machine.run("init", "--tls", machine.host)
    for days, host, is_renewed in (200, machine.host, False), (20, machine.host, True), (200, address(9), True):
        subprocess.run(f"openssl req -x509 -subj /CN=x -key machine.key -CA cluster.crt -CAkey cluster-ca.key -days "
                       f"{days} -addext subjectAltName=IP:{host} -out machine.crt".split(),
                       cwd=machine.home, check=True)
        before = machine.files()
        machine.run("init", "--tls", machine.host)
        assert [name for name, text in machine.files().items() if text != before[name]] == ["machine.crt"] * is_renewed
    machine.start()
    assert machine.is_trusted_by(machine.home / "cluster.crt")


def steps_of(heading: str) -> list[str]:
    section = (REPOSITORY / "docs/reference/security.md").read_text().partition(f"### {heading}\n")[2]
    return re.findall(r"```text\n(.*?)```", section.partition("\n#")[0], re.S)


def follow(site: Site, machine: Machine, script: str) -> None:
    script = script.replace("/etc/simple-kv", str(machine.home)).replace("sudo ", "")
    subprocess.run(["sh", "-ec", script.replace("simple-kv init", f"{BINARY} init --dir {machine.home}")],
                   cwd=site.directory, env=environment(), check=True)


def reload(machine: Machine) -> None:
    before = machine.log.read_text().count("using the new ")
    assert machine.process
    machine.process.send_signal(signal.SIGHUP)
    eventually(lambda: machine.log.read_text().count("using the new ") > before, 30, "it has read the files")


def test_a_valid_certificate_is_replaced_without_a_restart(site: Site) -> None:
    first, _ = members = site.machines(2)
    begin(members, "--tls")
    before = first.files()
    assert "Restart" not in first.run("init", "--tls").stderr
    assert {name for name, text in first.files().items() if text != before[name]} == {"machine.crt", "machine.key"}
    reload(first)
    assert first.files()["machine.crt"].startswith(ssl.get_server_certificate((first.host, 8080)))
    (old := site.directory / "old.crt").write_text(before["cluster.crt"])
    assert first.is_trusted_by(old)


def test_a_half_replaced_ca_makes_no_token_that_would_fail_in_a_recovery(site: Site) -> None:
    member = site.machine(1)
    begin([member], "--tls")
    follow(site, member, steps_of("From one certificate to a CA")[0])
    shutil.copy(site.directory / "ca.key", member.home / "cluster-ca.key")
    assert "must be the key of the first certificate" in member.refusal("init", "--token")
    shutil.copy(site.directory / "both.crt", member.home / "cluster.crt")
    assert "init --tls" in member.refusal("init", "--token")
    member.run("init", "--tls")
    token = member.token()
    member.kill()
    site.machine(1).join(token)


def test_each_silent_member_is_listed_with_its_own_reason(site: Site) -> None:
    first, *_ = machines = site.machines(9)  # their errors overflow the queue of OpenSSL
    token = first.run("init", *(machine.host for machine in machines)).stdout
    assert site.machine(10).refusal("join", "--add", token=token, status=3).count("Connection refused") == 9


def test_certificates_from_a_clock_that_was_ahead_are_valid_renewed_or_named(site: Site) -> None:
    def openssl(words: str, **variables: str) -> None:
        subprocess.run(["openssl", *words.split()], cwd=machine.home, env=environment(**variables), check=True)

    ahead = {"LD_PRELOAD": str(FAKETIME), "FAKETIME": "+30d"}
    machine = site.machine(1)
    machine.run("init", "--tls", machine.host)
    openssl("verify -x509_strict -attime 1000000000 -CAfile cluster.crt machine.crt")
    openssl("req -x509 -subj /CN=x -key machine.key -CA cluster.crt -CAkey cluster-ca.key -days 200 "
            f"-addext subjectAltName=IP:{machine.host} -out machine.crt", **ahead)
    assert "Replaced" in machine.run("init", "--tls").stderr
    openssl("verify -x509_strict -CAfile cluster.crt machine.crt")
    openssl("x509 -in cluster.crt -key cluster-ca.key -out early.crt", **ahead)
    (machine.home / "early.crt").replace(machine.home / "cluster.crt")
    assert "cluster.crt is not valid yet" in machine.refusal("init", "--tls")


def test_a_renewal_spares_the_operators_certificate_and_turns_no_tls_on(site: Site) -> None:
    machine = site.machine(1)
    machine.run("init", "--no-tls", machine.host)
    assert "has no TLS" in machine.refusal("init", "--tls")
    machine.run("init", "--tls", machine.host)
    subprocess.run("openssl req -x509 -subj /CN=x -key machine.key -out machine.crt".split(),
                   cwd=machine.home, check=True)
    assert "your own certificate" in machine.refusal("init", "--tls")
    assert "needs no change" in machine.run("init", "--tls", machine.host).stderr


def test_shards_share_a_ca_that_is_copied_before_init(site: Site) -> None:
    one, other = site.machines(2)
    one.run("init", "--tls", one.host)
    for name in "kv.secret", "cluster.crt", "cluster-ca.key":
        other.add(one.files()[name], name)
    other.run("init", "--tls", other.host)
    other.start()
    assert other.is_trusted_by(one.home / "cluster.crt")


def test_a_further_machine_guesses_no_name_if_it_cannot_log_in(site: Site) -> None:
    first, further = site.machines(2)
    first.run("init", "--tls", first.host)
    first.add(f"tls-ca = {first.home}/cluster.crt")
    first.start()
    assert "KV_CERT" in further.refusal("join", "--add", token=first.token())


def test_a_cluster_of_0_8_0_replaces_a_machine_and_gets_a_ca_as_the_reference_says(site: Site) -> None:
    first, second, dead = machines = site.machines()
    token = (DATA / "tls-0.8.0/token").read_text()
    for number, machine in enumerate(machines, 1):
        machine.host = f"127.9.0.{number}"
    for machine in machines:
        machine.join(token)
        machine.start()
    first.wait_whole(3)
    before = first.files()
    first.run("init", "--tls", *(machine.host for machine in machines))
    assert first.files() == before and "has no CA" in first.refusal("init", "--tls")

    dead.kill()
    eventually(lambda: "1 down" in first.tool("status"), 20, "the loss is noticed")
    new = site.machine(4)
    assert "does not name" in new.join(token, "--replace", dead.host)
    new.start()
    assert "has joined" in new.join(token)
    for member in first, second:
        member.run("init", "--update")
    assert f"leaves out {new.host}" in first.run("init", "--token", "--gateway").stderr

    assert "from-one-certificate-to-a-ca" in first.refusal("init", "--rotate")
    make, install = steps_of("From one certificate to a CA")
    follow(site, first, make)
    for machine in first, second, new:
        follow(site, machine, install)
        machine.process.send_signal(signal.SIGTERM)
        machine.process.wait()
        machine.start()
    assert all(machine.is_trusted_by(site.directory / "ca.crt") for machine in (first, second, new))
    first.wait_whole(3)
    assert "leaves out" not in first.run("init", "--token", "--gateway").stderr
