"""The options come from --help. What the program does not print comes from its tables, and from the Dockerfile."""

import re
from collections import defaultdict
from collections.abc import Iterable

from kvtest import REPOSITORY, Lab
from manual import table

PAGE = "reference/options.md"
BLOCK_OF_GROUP = {"Cluster": "cluster", "Leader port": "leader", "Passwords and TLS": "security",
                  "Data on disk": "disk", "Periodic backups": "backups", "Replication": "replication",
                  "Commands and limits": "limits", "Monitoring": "monitoring", "Log and start": "start",
                  "Only for simple-kv gateway": "gateway"}
# Mostly the common options, which --help shows before the groups.
BLOCK_OF_OPTION = {"port": "cluster", "bind": "cluster", "name": "cluster", "peers": "cluster", "inline": "cluster",
                   "leader-port": "leader", "password-file": "security", "data-dir": "disk", "max-memory": "limits",
                   "http-port": "monitoring", "config": "start", "notify-keyspace-events": "events"}
# Code translates these settings of Redis, so their rows name no option.
TRANSLATED_BY_CODE = {"appendfsync": "fsync", "dir": "data-dir", "maxmemory-clients": "max-output-total"}


def source(path: str) -> str:
    return str((REPOSITORY / path).read_text())


def listed(names: Iterable[str]) -> str:
    return ", ".join(f"`{name}`" for name in names)


def markdown(text: str) -> str:
    text = re.sub(r"--[a-z-]+|\w+://", r"`\g<0>`", text)
    return re.sub(r"docs/(\S+\.md)", r"[the guide](../\1)", text)


def option_tables(usage: str) -> dict[str, str]:
    strict = re.findall(r"[a-z-]+", source("src/options/variables.c").split("STRICT[] =")[1].split(";")[0])
    rows = defaultdict(list)
    for group, lines in re.findall(r"^(\S.*):\n((?:  .*\n)+)", usage, re.M):
        for name, value, text in re.findall(r"^  --(\S+)( \S+)?\s+(.*)", lines, re.M):
            [(text, default)] = re.findall(r"^(.*?)(?: (?:\[|\(default: )(.*).)?$", text)
            rows[BLOCK_OF_OPTION.get(name) or BLOCK_OF_GROUP[group]].append(
                [f"`--{name}{value}`" + "†" * (name in strict), markdown(default), markdown(text)])
    return {block: table(["option", "default", "meaning"], cells) for block, cells in rows.items()}


def redis_settings() -> dict[str, str]:
    settings, others = source("include/kv/data/settings_table.h"), source("src/options/redis_table.c")
    names = dict(re.findall(r'X\((\w+), "(\S+)"', source("src/options/options_table.h")))
    translated = TRANSLATED_BY_CODE | {name: names[option] for name, option in re.findall(
        r'"([a-z-]+)",[^"]*?(?:BECOMES|AT_MOST)\(\w+, (\w+)', settings + others)}
    aliases = dict(re.findall(r'X\(\w+, "(\S+)"(?:(?! X\().)*alias = "(\S+)"', settings, re.S))
    renamed = [[listed([name, *aliases.get(name, "").split()]), f"`--{option}`"]
               for name, option in sorted(translated.items()) if name != option]
    same = listed(sorted(name for name, option in translated.items() if name == option))
    lacking = re.findall(r'LACKING\("(.*?)", [^,]+,\s+"(.*?)"\)', re.sub(r'"\n +"', "", others))
    changeable = listed(sorted(re.findall(r'X\(\w+, "(\S+)"', settings)))
    return {"translated": table(["Redis setting", "sets the option"], [*renamed, [same, "of the same name"]]),
            "lacking": table(["Redis setting", "in simple-kv"],
                             ([listed(words.split()), markdown(advice)] for words, advice in lacking)),
            "changeable": f"`CONFIG SET` can change {changeable}."}


def image_variables() -> str:
    """The last three stages of the Dockerfile are the common part and the two images."""
    stages = source("Dockerfile").split("\nFROM ")[-3:]
    variables = (re.findall(r"\bKV_\S+", " ".join(re.findall(r"^ENV .*", stage, re.M))) for stage in stages)
    subjects = "Both images set", "The Redis image also sets", "The image `simple-kv` also sets"
    return "\n".join(f"{subject} {listed(names)}." for subject, names in zip(subjects, variables) if names)


def blocks(lab: Lab) -> dict[str, str]:
    return {**option_tables(lab.run("--help").stdout), **redis_settings(), "images": image_variables()}
