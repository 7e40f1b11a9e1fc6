"""The help of each subcommand, and of kv-cli.sh, as a terminal shows it."""

import re

from clitest import Cli
from kvtest import Lab

PAGE = "reference/tools.md"


def paragraphs(text: str, *beginnings: str) -> str:
    return "\n\n".join(text[text.index(beginning):].split("\n\n")[0] for beginning in beginnings)


def blocks(lab: Lab) -> dict[str, str]:
    summaries = re.findall(r"^  (\S+) +(.*)", paragraphs(lab.run("help").stdout, "Subcommands"), re.M)
    texts = {name: lab.run("help", name).stdout for name, _ in summaries}
    shared = texts["status"][texts["status"].index("Connection:"):]
    texts = {name: text.removesuffix(shared) for name, text in texts.items()}
    texts["shared"] = shared
    texts["gateway"] = texts["gateway"].split("\n  --")[0]  # options.md has the rest

    script = Cli([]).out("help").decode()
    texts["kv-cli"] = paragraphs(script, "Usage:", "Commands go", "Data:", "Collections:", "Other commands:")
    texts["test-nodes"] = paragraphs(script, "Local nodes")
    return {"subcommands": "\n".join(f"* [`{name}`](#{name}): {summary}" for name, summary in summaries),
            **{name: f"```text\n{text.strip()}\n```" for name, text in texts.items()}}
