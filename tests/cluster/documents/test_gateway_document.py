"""The sidecars in docs/guide/gateway.md: their variables start a gateway in the image, and name what exists."""

import re

import yaml

from gateway import prepare_gateway
from kvtest import REPOSITORY, free_ports
from leadertest import leader_port
from securitytest import PASSWORD, Client, SafeLab

GUIDE = (REPOSITORY / "docs/guide/gateway.md").read_text()
COMPOSE, POD = map(yaml.safe_load, re.findall(r"^```yaml\n(.*?)^```", GUIDE, re.M | re.S))
IMAGE = dict(re.findall(r"\b(KV_\w+)=(\S+)", "\n".join(re.findall("^ENV .*", (REPOSITORY / "Dockerfile").read_text(),
                                                                  re.M))))


def start_sidecar(kv, node, variables):
    """Only the addresses and ports differ from those in the container."""
    env = {**IMAGE, **variables, "KV_GATEWAY": f"{node.host}:{leader_port(node)}"}
    gateway = prepare_gateway(kv, [], gateway=None, env=env, http_bind="127.0.0.1")
    gateway.options["bind"] = None
    gateway.start().wait_log(r"listening on 127\.0\.0\.1:\d+ as a gateway")
    return gateway.wait_ready()


def test_the_sidecar_of_compose(kv):
    variables = COMPOSE["services"]["gateway"]["environment"]
    services = yaml.safe_load((REPOSITORY / "docker-compose.yml").read_text())["services"]
    assert set(variables["KV_GATEWAY"].split(",")) == {f"{name}:6379" for name in services if "node" in name}
    assert start_sidecar(kv, kv.node(leader_port=free_ports(1)[0]), variables).cmd("PING") == "+PONG"


def test_the_sidecar_of_kubernetes(tmp_path):
    container, = POD["initContainers"]
    assert container["resources"]["requests"].keys() == {"cpu", "memory"}, "an autoscaler needs them"
    variables = {entry["name"]: entry["value"] for entry in container["env"]}
    nodes, = (one for one in yaml.safe_load_all((REPOSITORY / "docker/kubernetes.yml").read_text())
              if one and one["kind"] == "StatefulSet")
    assert variables["KV_GATEWAY"].split(",") == [f"{nodes['metadata']['name']}-{i}.{nodes['spec']['serviceName']}:6379"
                                                  for i in range(nodes["spec"]["replicas"])]
    mount, = container["volumeMounts"]
    assert mount["name"] in [volume["name"] for volume in POD["volumes"]]
    secret = tmp_path / variables["KV_GATEWAY_PASSWORD_FILE"].removeprefix(mount["mountPath"] + "/")
    secret.write_text("tiger\n")
    (tmp_path / "kv.acl").write_text(f"user {variables['KV_GATEWAY_USER']} on >tiger +gateway\n")
    with SafeLab(tmp_path) as kv:
        node = kv.node(leader_port=free_ports(1)[0], acl_file=tmp_path / "kv.acl")
        gateway = start_sidecar(kv, node, {**variables, "KV_GATEWAY_PASSWORD_FILE": str(secret)})
        for probe in (container["startupProbe"]["httpGet"], container["livenessProbe"]["httpGet"]):
            assert (str(probe["port"]), gateway.status(probe["path"])) == (IMAGE["KV_HTTP_PORT"], 200)
        with Client(gateway.host, gateway.port, login=(PASSWORD,)) as app:
            assert app.value("INCR", "n") == 1
