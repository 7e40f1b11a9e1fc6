"""Helm upgrades releases of the released charts to this one, with the values that those versions had."""

import json
import re
import shutil
import subprocess
import sys

import pytest
import yaml

from chart import CHART, Refused, Release, needs_helm, pod_of, readiness_of, render
from chartvalues import USUAL_VALUES
from released import COMMITS, LAST, unpack_release

pytestmark = needs_helm

NODES = "StatefulSet/simple-kv"
DEFAULTS = yaml.safe_load((CHART / "values.yaml").read_text())
OPENSHIFT = {"podSecurityContext": dict.fromkeys(("runAsUser", "runAsGroup", "fsGroup"))}


@pytest.fixture(scope="module")
def trees(tmp_path_factory):
    made = {version: tmp_path_factory.mktemp("released") for version in COMMITS}
    for version, tree in made.items():
        unpack_release(version, tree, "docker/chart", "docs/guide/kubernetes.md", "tests/cluster", "Dockerfile")
    return made


@pytest.fixture(scope="module")
def charts(trees):
    return {version: tree / "docker/chart" for version, tree in trees.items()}


@pytest.fixture
def release(tmp_path):
    with Release(tmp_path) as made:
        yield made


def values_of_the_tests(tree):
    program = ("import json, sys; sys.path += ['harness', 'helm']; "  # up to 0.4.0, the tests had no folders
               "import test_chart; print(json.dumps(test_chart.MANY_VALUES))")
    return json.loads(subprocess.check_output([sys.executable, "-c", program], cwd=tree / "tests/cluster"))


def leaves(values, path=()):
    if not (isinstance(values, dict) and values):
        return {path: values}
    return {leaf: value for key in values for leaf, value in leaves(values[key], (*path, key)).items()}


def contexts_of(objects):
    pod = pod_of(objects[NODES])
    return pod["securityContext"], pod["containers"][0]["securityContext"]


def kept_by(objects):
    """What an upgrade with unchanged values must not change."""
    spec = objects[NODES]["spec"]
    return readiness_of(objects[NODES]), contexts_of(objects), {key: spec[key] for key in spec if key != "template"}


def specs_of(objects):
    return {name: item.get("spec", item.get("data")) for name, item in objects.items()
            if item["kind"] not in ("Job", "Pod")}


@pytest.mark.parametrize("first", ["--reuse-values", "the same file"])
@pytest.mark.parametrize("version", COMMITS)
def test_a_release_keeps_what_it_has_in_every_upgrade_with_the_values_of_its_own_tests(trees, charts, release, version,
                                                                                       first):
    values = values_of_the_tests(trees[version])
    before = release.install(charts[version], values)
    expected = specs_of(render({**values, "readiness": readiness_of(before[NODES])}))
    for way in first, first, "the same file" if first == "--reuse-values" else "--reuse-values":
        after = release.upgrade(way) if way == "--reuse-values" else release.upgrade(values=values)
        assert kept_by(after) == kept_by(before)
        assert specs_of(after) == expected


def test_the_defaults_and_the_examples_of_the_last_release_are_accepted(trees, charts, release):
    examples = re.findall(r"```yaml\n(.*?)```", (trees[LAST] / "docs/guide/kubernetes.md").read_text(), re.S)
    assert examples
    release.install(charts[LAST])
    for text in (charts[LAST] / "values.yaml").read_text(), *examples:
        before = release.upgrade("--reset-values", chart=charts[LAST], values=yaml.safe_load(text))
        after = release.upgrade(values=yaml.safe_load(text))
        assert kept_by(after) == kept_by(before)


def test_a_release_of_0_6_0_takes_new_values_with_reuse_values_and_keeps_its_immutable_fields(charts, release):
    before = release.install(charts["0.6.0"])[NODES]["spec"]
    after = release.upgrade("--reuse-values", values=USUAL_VALUES)
    assert specs_of(after) == specs_of(render(USUAL_VALUES))
    assert {key for key, value in after[NODES]["spec"].items() if before.get(key) != value} == {
        "template", "minReadySeconds", "persistentVolumeClaimRetentionPolicy"}


def test_a_load_balancer_of_0_11_0_stays_without_tls_only_on_request(charts, release):
    before = release.install(charts["0.11.0"], {"service": {"type": "LoadBalancer"}})
    with pytest.raises(Refused, match="service.allowPlaintext"):
        release.upgrade("--reuse-values")
    after = release.upgrade("--reuse-values", "--set", "service.allowPlaintext=true")
    assert after["Service/simple-kv"]["spec"] == before["Service/simple-kv"]["spec"]


def test_each_value_that_a_released_chart_lacks_has_its_default_in_added_yaml(charts):
    added, defaults = leaves(yaml.safe_load((CHART / "files/added.yaml").read_text())), leaves(DEFAULTS)
    assert added.items() <= defaults.items()
    for chart in charts.values():
        assert defaults.keys() - leaves(yaml.safe_load((chart / "values.yaml").read_text())).keys() <= added.keys()
    for template in (CHART / "templates").glob("[!_]*"):
        assert template.read_text().startswith('{{- include "simple-kv.completeValues" . }}\n'), template.name


def test_values_of_a_later_version_get_their_defaults_and_leave_those_of_the_user(release, tmp_path):
    later = shutil.copytree(CHART, tmp_path / "later")
    new = {"audit": {"enabled": True, "level": 3, "file": {"name": "audit"}}}
    for path in later / "values.yaml", later / "files/added.yaml":
        values = yaml.safe_load(path.read_text())
        path.write_text(yaml.dump({**values, **new, "storage": {**values.get("storage", {}), "mode": "Block"}}))
    (later / "values.schema.json").unlink()
    (later / "templates/later.yaml").write_text(
        '{{- include "simple-kv.completeValues" . }}\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: later}\n'
        'data: {text: "{{ with .Values }}{{ .audit.enabled }} {{ .audit.level }} {{ .audit.file.name }} '
        '{{ .storage.mode }} {{ .storage.size }}{{ end }}"}\n')
    release.install(CHART, {"storage": {"size": "2Gi"}})
    after = release.upgrade("--reuse-values", "--set", "audit.enabled=false", chart=later)
    assert after["ConfigMap/later"]["data"]["text"] == "false 3 audit Block 2Gi"
    assert readiness_of(after[NODES]) == "leader"


def test_a_release_of_0_3_0_takes_new_values_together_with_reuse_values(charts, release):
    pod, container = contexts_of(release.install(charts["0.3.0"]))
    pod = {**pod, "fsGroup": 2000}
    del pod["runAsGroup"]
    first = {"readiness": "leader", "service": {"ipFamilies": ["IPv6"]},
             "podSecurityContext": {"fsGroup": 2000, "runAsGroup": None},
             "securityContext": {"readOnlyRootFilesystem": False}}
    for values in first, None, None:
        after = release.upgrade("--reuse-values", values=values)
        assert contexts_of(after) == (pod, {**container, "readOnlyRootFilesystem": False})
        assert readiness_of(after[NODES]) == "leader"


def test_a_release_gets_back_the_user_that_reuse_values_lost_in_0_4_0(charts, release):
    before = release.install(charts["0.3.0"])
    broken = release.upgrade("--reuse-values", "--set", "readiness=local", chart=charts["0.4.0"])
    assert contexts_of(broken) == ({}, {})
    assert kept_by(release.upgrade("--reuse-values")) == kept_by(before)


def test_a_release_of_0_3_0_keeps_its_readiness_without_its_stateful_set(charts, release):
    before = release.install(charts["0.3.0"])
    template = release.objects.pop(NODES)["spec"]["template"]
    release.objects["Pod/simple-kv-0"] = {"apiVersion": "v1", "kind": "Pod", **template}
    assert kept_by(release.upgrade()) == kept_by(before)


def optional_values(defaults, schema):
    """Each optional value as null, as in a file that has only its key."""
    required = schema.get("required", [])
    return {key: optional_values(value, schema["properties"][key]) if key in required else None
            for key, value in defaults.items() if key not in required or isinstance(value, dict)}


@pytest.mark.parametrize("contexts", [OPENSHIFT, {"podSecurityContext": None, "service": {}}])
def test_values_that_are_null_stay_deleted(charts, release, contexts):
    defaults, schema = (yaml.safe_load((charts[LAST] / name).read_text())
                        for name in ("values.yaml", "values.schema.json"))
    values = {**optional_values(defaults, schema), **contexts}
    before = release.install(charts[LAST], values)
    expected = specs_of(render(values))
    assert "10001" not in str(expected)
    for _ in range(2):
        after = release.upgrade("--reuse-values")
        assert kept_by(after) == kept_by(before)
        assert specs_of(after) == expected


def test_reuse_values_deletes_a_setting_of_a_security_context(charts, release):
    release.install(charts[LAST])
    assert "10001" not in str(release.upgrade("--reuse-values", values=OPENSHIFT))
