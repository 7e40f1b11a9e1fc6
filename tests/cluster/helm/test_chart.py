"""What the Helm chart renders and refuses, and nodes that start from it. test_chart_install.py has an API server."""

import re
import shlex
import shutil
import signal

import pytest
import yaml

from chart import (CHART, DOCUMENT, MANIFEST, Pods, Refused, files_of, needs_helm, objects_in, render, secret,
                   variables_of)
from chartvalues import MANY_VALUES, PROMETHEUS, SCHEDULING
from kvtest import MIB, REPOSITORY, eventually
from resp import Resp
from securitytest import PASSWORD, Authority, password_of, user_line

pytestmark = needs_helm


@pytest.fixture(scope="module")
def many():
    return render(MANY_VALUES, release="cache")


def test_the_manifest_is_the_output_of_the_chart_with_default_values():
    objects = render()
    del objects["Job/simple-kv-shrink"], objects["Pod/simple-kv-test"]
    for item in objects.values():
        del item["metadata"]["labels"]["app.kubernetes.io/managed-by"], item["metadata"]["labels"]["helm.sh/chart"]
    assert objects_in(MANIFEST.read_text()) == objects, "the first lines of the manifest say how to update it"


def test_the_manifest_keeps_the_names_and_fields_that_kubernetes_cannot_change():
    objects = objects_in(MANIFEST.read_text())
    assert sorted(objects) == ["ConfigMap/simple-kv-nodes", "PodDisruptionBudget/simple-kv", "Service/simple-kv",
                               "Service/simple-kv-local", "Service/simple-kv-nodes", "StatefulSet/simple-kv"]
    spec = objects["StatefulSet/simple-kv"]["spec"]
    assert {key: value for key, value in spec.items() if key not in ("template", "replicas")} == {
        "serviceName": "simple-kv-nodes", "podManagementPolicy": "Parallel",
        "selector": {"matchLabels": {"app": "simple-kv"}},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": {
            "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}}}]}


def test_the_chart_has_the_version_and_the_options_of_the_program(kv):
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] and chart["version"] in kv.run("--version").stdout
    schema = yaml.safe_load((CHART / "values.schema.json").read_text())
    options = re.findall(r"^  --([a-z-]+)", kv.run("--help").stdout, re.M)
    assert set(schema["properties"]["options"]["propertyNames"]["enum"]) <= set(options)


def test_values_reach_the_pods(many):
    spec = many["StatefulSet/cache-simple-kv"]["spec"]
    pod = spec["template"]["spec"]
    container, = pod["containers"]
    assert (container["image"], container["imagePullPolicy"]) == ("registry.example:5000/simple-kv:0.3.0", "Always")
    assert pod["imagePullSecrets"] == [{"name": "registry"}]
    assert container["resources"] == MANY_VALUES["resources"]
    assert {key: pod[key] for key in SCHEDULING} == SCHEDULING
    assert [(rule["topologyKey"], rule["whenUnsatisfiable"]) for rule in pod["topologySpreadConstraints"]] == [
        ("kubernetes.io/hostname", "DoNotSchedule"), ("topology.kubernetes.io/zone", "DoNotSchedule")]
    labels = {"app": "cache-simple-kv", "team": "shop", "app.kubernetes.io/name": "simple-kv",
              "app.kubernetes.io/instance": "cache"}
    assert spec["template"]["metadata"] == {"labels": labels, "annotations": MANY_VALUES["podAnnotations"]}
    disk = spec["volumeClaimTemplates"][0]["spec"]
    assert (disk["storageClassName"], disk["resources"]["requests"]["storage"]) == ("fast", "2Gi")


def test_the_network_policy_admits_only_nodes_clients_and_prometheus(many):
    policy = many["NetworkPolicy/cache-simple-kv"]["spec"]
    nodes = {"matchExpressions": [{"key": "app", "operator": "In", "values": ["cache-simple-kv"]}]}
    assert policy["podSelector"] == nodes
    assert policy["ingress"] == [
        {"ports": [{"port": 6379}, {"port": 8080}],
         "from": [{"podSelector": nodes}, {"podSelector": {"matchLabels": {"cache-simple-kv-client": "true"}}},
                  *MANY_VALUES["networkPolicy"]["clients"]]},
        {"ports": [{"port": 8090}], "from": [PROMETHEUS]}]


def test_the_service_monitor_finds_each_node_once_under_a_job_that_the_alerts_know(many):
    monitor = many["ServiceMonitor/cache-simple-kv"]
    assert monitor["metadata"]["labels"]["release"] == "prometheus"
    wanted = monitor["spec"]["selector"]["matchLabels"].items()
    service, = (item["spec"] for item in many.values()
                if item["kind"] == "Service" and wanted <= item["metadata"].get("labels", {}).items())
    endpoint, = monitor["spec"]["endpoints"]
    assert service["publishNotReadyAddresses"] and {"name": endpoint["port"], "port": 8090} in service["ports"]
    jobs = re.search(r'job=~"(.*?)"', (REPOSITORY / "docker/monitoring/alerts.yml").read_text()).group(1)
    assert re.fullmatch(jobs, endpoint["relabelings"][0]["replacement"])


def test_the_limit_of_the_data_follows_the_container_also_in_a_chart_that_depends_on_this_one(tmp_path):
    expected = {"512Mi": "389MiB", "1.5Gi": "1208MiB", "2G": "1505MiB", 268435456: "184MiB"}
    values = {f"kv{number}": {"resources": {"limits": {"memory": limit}}} for number, limit in enumerate(expected)}
    values["own"] = {"resources": {"limits": {"memory": "1Gi"}}, "options": {"max-memory": "500MiB"}}
    shutil.copytree(CHART, tmp_path / "charts/simple-kv")
    (tmp_path / "Chart.yaml").write_text(yaml.dump({
        "apiVersion": "v2", "name": "shop", "version": "1.0.0",
        "dependencies": [{"name": "simple-kv", "version": "*", "alias": alias} for alias in values]}))
    objects = render(values, release="shop", chart=tmp_path)
    assert [variables_of(objects[f"StatefulSet/shop-{alias}"])["KV_MAX_MEMORY"] for alias in values] == [
        *expected.values(), "500MiB"]


def test_the_schema_names_every_wrong_value():
    with pytest.raises(Refused, match="schema") as refusal:
        render({"replicas": 3, "nodes": 0, "password": "short", "image": {"tag": 1.10}, "storage": {"size": "10GB"},
                "resources": {"limits": {"memory": "512m"}}, "users": ["bob read secret"], "tls": {"enabled": True},
                "options": {"fsync": "sometimes", "max-memroy": "1GiB", "peers": "other:8080"},
                "networkPolicy": {"clients": [{"app": "web"}]}, "serviceMonitor": {"interval": 15},
                "shards": {"a": "all"}})
    for name in ("replicas", "nodes", "password", "image.tag", "storage.size", "limits.memory", "users.0", "enabled",
                 "options.fsync", "max-memroy", "peers", "app", "serviceMonitor.interval", "shards.a"):
        assert re.search(rf"(?<![-\w]){name}(?![-\w])", str(refusal.value)), name


@pytest.mark.parametrize("values, message", [
    ({"password": PASSWORD, "existingSecret": "login"}, "either password or existingSecret"),
    ({"resources": {"limits": {"memory": 512}}}, "is 512, but a node needs at least 32Mi"),
    ({"tls": {"clientCertificates": True}}, "needs tls.existingSecret"),
    ({"options": {"min-acks": 3}}, "must be less than nodes"),
    ({"podLabels": {"app": "web"}}, "cannot change the label app"),
    ({"commonLabels": {"app": "web"}}, "commonLabels cannot change the label app"),
    ({"password": PASSWORD, "existingSecretPasswordKey": "redis"}, "set existingSecret instead of password"),
    ({"podDisruptionBudget": {"minAvailable": 2, "maxUnavailable": 0}}, "maxUnavailable, not both"),
    ({"prometheusRule": {"enabled": True}}, "needs serviceMonitor.enabled"),
    ({"extraEnvVars": [{"name": "KV_PEERS", "value": "other:8080"}]}, "cannot set KV_PEERS"),
    ({"options": {"cache-keys": "db1 cache:"}}, r"such as db1 .*cache:\* "),
    ({"options": {"cache-keys": "!cache:*"}}, "options.cache-keys is"),
    ({"fullnameOverride": "k" * 48}, "at most 47"),
    ({"shards": {"a": "0-99", "b": "101-16383"}}, "exactly one shard; look at slot 100$"),
    ({"shards": {"a": "0-8191,16000", "b": "8192-16383"}}, "exactly one shard; look at slot 16000$"),
    ({"serviceMonitor": {"enabled": True}}, "Prometheus must log in"),
    ({"serviceMonitor": {"enabled": True, "existingSecret": "metrics"}}, "with the class monitor"),
    ({"serviceMonitor": MANY_VALUES["serviceMonitor"], "networkPolicy": {"enabled": True}}, "keep Prometheus out"),
])
def test_values_that_cannot_work_are_refused(values, message):
    with pytest.raises(Refused, match="(?m)" + message):
        render(values)


def test_the_chart_knows_the_limits_of_each_option(kv):
    limits = yaml.safe_load((CHART / "files/limits.yaml").read_text())
    schema = yaml.safe_load((CHART / "values.schema.json").read_text())["properties"]["options"]
    assert sorted([*limits, *schema["properties"]]) == sorted(schema["propertyNames"]["enum"])
    for option, (_, least, most, *words) in limits.items():
        expected = kv.run(f"--{option}", "wrong").stderr
        assert re.search(rf" {least} to {most}\b", expected), option
        assert all(re.search(rf"--{option} [^[]*\[{word}]", kv.run("--help").stdout) for word in words)
    for column in 1, 2, -1:
        render({"options": {option: row[column] for option, row in limits.items() if option != "min-acks"}})


def test_the_chart_passes_on_the_cache_keys_that_a_node_takes(kv):
    node = kv.node()
    for text in ("db0,db255 Cache:* !Cache:\"it's\":*", "!a:b* a:*", "*", "db256", "a*b*", "a?*", "a* !*", "a* !db1",
                 "a* " * 16, "a* " * 17):
        try:
            pod = render({"options": {"cache-keys": text}})["StatefulSet/simple-kv"]["spec"]["template"]["spec"]
            rendered = {"name": "KV_CACHE_KEYS", "value": text} in pod["containers"][0]["env"]
        except Refused:
            rendered = False
        with Resp(node.host, node.port) as conn:
            assert rendered != conn.ask("CONFIG", "SET", "cache-keys", text).is_error, text


@pytest.mark.parametrize("words", [{"fsync": "no", "leader-gives-way": "no", "link-compression": "off"},
                                   {"leader-gives-way": "yes", "link-compression": "on"}])
def test_options_take_the_words_that_yaml_reads_as_booleans(words):
    options = {option: yaml.safe_load(word) for option, word in words.items()}
    assert render({"options": options}) == render({"options": words})


def test_all_values_with_which_no_node_would_start_are_named():
    options = {"max-query": "1Gi", "max-reply": "1.5GiB", "leader-timeout": 499, "ack-timeout": "5M", "databases": 257,
               "max-clients": "10k", "io-threads": -1, "max-output": "auto", "max-value": "513MiB",
               "replication-backlog": "1GiB",
               "backup-dir": "/backups", "client-password-file": "/run/secrets/simple-kv/clients"}
    with pytest.raises(Refused) as refusal:
        render({"options": options, "resources": {"limits": {"memory": "64Mi"}}, "password": PASSWORD + " ",
                "users": [user_line(name, "read").strip() for name in ("default", "metrics", "bob", "bob")],
                "serviceMonitor": MANY_VALUES["serviceMonitor"], "image": {"repository": "kv:1", "tag": "2"},
                "podSecurityContext": {"fsGroup": None}, "extraVolumeMounts": [{"name": "x", "mountPath": "/x"}]})
    for name in (*(f"options.{option} " for option in options), "password must", "name default", "name metrics",
                 "name bob", "image.tag", "fsGroup", "volume x"):
        assert name in str(refusal.value)
    assert PASSWORD not in str(refusal.value)


def test_openshift_may_choose_the_user_and_two_nodes_are_not_drained():
    objects = render({"nodes": 2, "podSecurityContext": dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"))})
    assert "10001" not in str(objects)
    assert objects["PodDisruptionBudget/simple-kv"]["spec"]["maxUnavailable"] == 0


def test_nodes_start_from_the_output_of_the_chart(network, kv, many):
    authority = Authority(kv.directory, "authority")
    certificate, key = authority.sign("nodes")
    tls = authority.trust(authority.sign("client"))
    tls.check_hostname = False
    pods = Pods(kv, network)
    secrets = {"Secret/login": secret({"redis-password": PASSWORD}), "Secret/certificate": secret(
        {"tls.crt": certificate.read_text(), "tls.key": key.read_text(), "ca.crt": authority.certificate.read_text()})}
    pods.apply({**many, **secrets})
    first, second, third = (f"cache-simple-kv-{number}" for number in range(3))

    eventually(lambda: pods.ask(first, "SET", "fruit", "apple", tls=tls) == b"OK", 60, "the leader port serves")
    bob = ("bob", password_of("bob"))
    eventually(lambda: pods.ask(second, "GET", "fruit", port="kv", login=bob, tls=tls) == b"apple", 60, "bob reads")
    for option, value in (("maxmemory", 799 * MIB), ("maxmemory-policy", "allkeys-lru"),
                          ("tracking-table-max-keys", 2000000)):
        assert pods.ask(third, "CONFIG", "GET", option, port="kv", tls=tls)[1].decode() == str(value)
    assert b"TLS" in pods.ask(third, "GET", "fruit", port="kv", login=())
    anonymous = authority.trust()
    anonymous.check_hostname = False
    with pytest.raises(OSError):
        pods.ask(third, "GET", "fruit", port="kv", tls=anonymous)

    pods.wait_voters(tls=tls)
    assert "3 of 3 nodes are linked" in pods.run_test({**many, **secrets})

    endpoint, = many["ServiceMonitor/cache-simple-kv"]["spec"]["endpoints"]
    login = ":".join(files_of(many["Secret/" + source["name"]])[source["key"]]
                     for source in (endpoint["basicAuth"]["username"], endpoint["basicAuth"]["password"]))
    assert "simplekv_credentials_valid 1" in pods.get(pods[first], endpoint["port"], "/metrics", login)

    assert third in pods[first].execute(["simple-kv", "status"]).stdout
    done = pods[first].execute(["simple-kv", "reshard", "copy", "-"], "a 0-16383 127.0.0.1:6379\n")
    assert "cluster support disabled" in done.stderr, "reshard has logged in"

    pods.apply({**render({**MANY_VALUES, "nodes": 1}, release="cache"), **secrets})
    assert pods.ask(first, "GET", "fruit", tls=tls) == b"apple"


def test_shards_start_from_the_output_of_the_chart_and_keys_move_as_the_document_says(network, kv):
    values = {"nodes": 2, "password": PASSWORD, "storage": {"enabled": False}}
    pods = Pods(kv, network)
    pods.apply(render({**values, "shards": {"a": "0-16383", "b": "-"}}))
    eventually(lambda: pods.ask("simple-kv-1", "SET", "foo", "1") == b"OK", 60, "shard a has all slots")
    # Otherwise a pod that gets the old address of another shard's pod would join this shard.
    assert pods["simple-kv-0"].env.get("KV_CLUSTER") != pods["simple-kv-b-0"].env["KV_CLUSTER"]

    split = render({**values, "shards": {"a": "0-8191", "b": "8192-16383"}})
    name, command = re.search(r"kubectl exec -i (\S+) -- (simple-kv .*) <new.conf", DOCUMENT.read_text()).groups()

    def reshard():
        """An election can interrupt it, and the document then says to run it again."""
        done = pods[name].execute(shlex.split(command), split["ConfigMap/simple-kv-shards"]["data"]["shards"])
        print(done.stdout, done.stderr)
        return done.returncode == 0

    eventually(reshard, 60, "the keys have moved")
    pods.apply(split)
    for pod in kv.nodes:
        pod.send_signal(signal.SIGHUP)  # otherwise a node takes up to 10 s to see the new file
    moved = re.compile(rb"MOVED 12182 (simple-kv-b-[01])\.simple-kv-b-nodes\.shop\.svc\.cluster\.local:6379")
    owner = eventually(lambda: moved.fullmatch(pods.ask("simple-kv-1", "GET", "foo")), 60, "shard a redirects")
    eventually(lambda: pods.ask(owner.group(1).decode(), "GET", "foo") == b"1", 60, "shard b has the key")


def test_a_shard_goes_as_the_document_says_but_the_first_one_stays(network, kv):
    values = {"nodes": 1, "password": PASSWORD}
    pods = Pods(kv, network)
    pods.apply(render({**values, "shards": {"a": "0-8191", "c": "8192-16383"}}))
    eventually(lambda: pods.ask("simple-kv-c-0", "SET", "foo", "1") == b"OK", 60, "shard c has its slots")
    name, command = re.search(r"`kubectl exec (\S+) -- (simple-kv reshard --remove) c`", DOCUMENT.read_text()).groups()
    remove = [*command.split()[:2], "--max-pause", "60", "--remove"]

    done = pods[name].execute([*remove, "a"])
    assert done.returncode == 1 and "the chart needs shard a" in done.stderr and "->" not in done.stderr
    done = pods[name].execute([*remove, "c"])
    assert done.returncode == 0 and "helm upgrade" in done.stderr and "token" not in done.stderr
    pods.apply(render({**values, "shards": dict(line.split()[:2] for line in done.stdout.splitlines())}))
    assert list(pods.pods) == [name] and pods.ask(name, "GET", "foo") == b"1"
    assert pods[name].execute(["simple-kv", "status"]).returncode == 0
    assert "CROSSSLOT" in done.stderr and "delete the value `shards`" in done.stderr
    pods.apply(render(values), rolls=True)
    eventually(lambda: pods.ask(name, "MSET", "foo", "2", "bar", "3") == b"OK", 60, "a command may use two slots")
