"""The HTTP port of a node, and its status page."""

import base64
import html
import http.client
import re
import urllib.request
from types import SimpleNamespace

from kvtest import eventually


class Web:
    """The HTTP side of a node."""

    def __init__(self, node, host="127.0.0.1"):
        self.host, self.port = host, node.options["http_port"]

    @classmethod
    def at(cls, host, port):
        return cls(SimpleNamespace(options={"http_port": port}), host)

    def ask(self, path, method="GET", login=None, source=None, **headers):
        """Returns the status and the text."""
        connection = http.client.HTTPConnection(self.host, self.port, 15, source and (source, 0))
        if login:
            headers["Authorization"] = "Basic " + base64.b64encode(":".join(login).encode()).decode()
        try:
            connection.request(method, path, headers=headers)
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def metrics(self):
        """{'simplekv_commands_total{command="get",outcome="ok"}': 3.0}"""
        status, text = self.ask("/metrics")
        assert status == 200
        return {name: float(value) for name, value in
                (line.rsplit(" ", 1) for line in text.splitlines() if not line.startswith("#"))}


def source_of(node):
    with urllib.request.urlopen(f"http://127.0.0.1:{node.options['http_port']}/", timeout=15) as response:
        return re.search("<main>.*</main>", response.read().decode(), re.S).group()


def without_tags(source):
    return html.unescape(re.sub("<[^>]*>", " ", source))


def page_of(node):
    """Its text, without the tags."""
    return without_tags(source_of(node))


def problems_in(source):
    """The advice under each title, in the order of the page. Code is in backticks."""
    verdict = re.sub("</?code>", "`", source.partition("</section>")[0])
    return {html.unescape(title): " ".join(without_tags(advice).split())
            for title, advice in re.findall("<h3>(.*?)</h3>(.*?)</li>", verdict, re.S)}


def problems_of(node):
    return problems_in(source_of(node))


def rows_of(node, table):
    """The cells of each row of the table whose heading has this id."""
    body = re.search(f'id="{table}".*?<tbody>(.*?)</tbody>', source_of(node), re.S).group(1)
    return [[without_tags(cell).strip() for cell in re.split("<td[^>]*>", row)[1:]] for row in body.split("<tr")[1:]]


def shows(node, text):
    eventually(lambda: text in page_of(node), 10, f"the page shows: {text}")
