"""Stands in for the API server of Kubernetes, so that Helm can install and upgrade a release within a second.

It stores objects as they come. It checks nothing, and no controller acts on them.
"""

import base64
import io
import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

KINDS = {
    "v1": {"configmaps": "ConfigMap", "pods": "Pod", "secrets": "Secret", "services": "Service"},
    "apps/v1": {"statefulsets": "StatefulSet"},
    "policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
    "networking.k8s.io/v1": {"networkpolicies": "NetworkPolicy"},
    "monitoring.coreos.com/v1": {"servicemonitors": "ServiceMonitor", "prometheusrules": "PrometheusRule"},
}
KIND_OF = {plural: kind for kinds in KINDS.values() for plural, kind in kinds.items()}
DISCOVERY = {
    "/version": {"major": "1", "minor": "34", "gitVersion": "v1.34.0"},
    "/api": {"kind": "APIVersions", "versions": ["v1"]},
    "/apis": {"kind": "APIGroupList", "groups": [
        {"name": version.split("/")[0], "versions": [{"groupVersion": version, "version": "v1"}]}
        for version in KINDS if version != "v1"]},
    **{"/api/v1" if version == "v1" else f"/apis/{version}": {
        "kind": "APIResourceList", "groupVersion": version,
        "resources": [{"name": plural, "kind": kind, "namespaced": True} for plural, kind in kinds.items()]}
       for version, kinds in KINDS.items()},
}


def number_in(stream):
    byte, = stream.read(1)
    return byte if byte < 128 else byte - 128 + 128 * number_in(stream)


def fields_of(message):
    """{number: [bytes]} of a message of Protocol Buffers, without the fields that are numbers."""
    stream, fields = io.BytesIO(message), {}
    while stream.tell() < len(message):
        tag, length = number_in(stream), number_in(stream)
        if tag % 8 == 2:
            fields.setdefault(tag // 8, []).append(stream.read(length))
    return fields


def revision_in(body):
    """The Secret in which Helm keeps a revision. Helm sends only this object as Protocol Buffers."""
    secret = fields_of(fields_of(body.removeprefix(b"k8s\0"))[2][0])
    metadata = fields_of(secret[1][0])
    labels = {pair[1][0].decode(): pair[2][0].decode() for pair in map(fields_of, metadata[11])}
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": metadata[1][0].decode(), "labels": labels},
            "data": {"release": base64.b64encode(fields_of(secret[2][0])[2][0]).decode()}}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        url = urlsplit(self.path)
        if url.path.endswith("/secrets"):  # Helm lists the revisions of a release
            labels = dict(pair.split("=") for pair in parse_qs(url.query)["labelSelector"][0].split(","))
            self.reply({"apiVersion": "v1", "kind": "SecretList", "items": [
                item for item in self.server.objects.values()
                if labels.items() <= item["metadata"].get("labels", {}).items()]})
        else:
            self.reply(DISCOVERY.get(url.path) or self.server.objects.get(self.name()))

    def do_PUT(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        item = revision_in(body) if body.startswith(b"k8s") else json.loads(body)
        self.server.objects[f"{item['kind']}/{item['metadata']['name']}"] = item
        self.reply(item)

    do_POST = do_PATCH = do_PUT  # the patch of a server-side apply is the whole object

    def log_message(self, *_):
        pass

    def name(self):
        plural, name = urlsplit(self.path).path.split("/")[-2:]
        return f"{KIND_OF.get(plural)}/{name}"

    def reply(self, item):
        body = json.dumps(item or {"apiVersion": "v1", "kind": "Status", "reason": "NotFound", "code": 404}).encode()
        self.send_response(200 if item else 404)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class ApiServer(ThreadingHTTPServer):
    """Has one namespace. objects: {"Kind/name": object}. config: the kubeconfig that leads here."""

    request_queue_size = 64

    def __init__(self, directory):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects, self.config = {}, directory / "kubeconfig"
        self.config.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{self.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test"}}]}))
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()
