"""Troubleshooting: each section's alerts and problems. A block is named after the anchor of its section."""

import re
from collections import defaultdict

import yaml

from kvtest import REPOSITORY, Lab

PAGE = "guide/runbook.md"
# The text of these sections has the advice, so their blocks only name the messages.
WITH_OWN_ADVICE = """a-node-is-not-ready a-gateway-is-refused the-clock-of-a-node-was-wrong there-is-no-leader
    no-more-voters-may-fail empty-nodes-could-begin-a-new-cluster a-node-has-started-from-an-old-disk
    the-memory-is-almost-full there-are-too-many-clients two-clusters-have-merged a-node-has-set-its-writes-aside
    a-backup-is-missing a-certificate-expires writes-fail-with-noreplicas add-a-node remove-a-node-for-good
    stop-a-node""".split()


def alerts() -> dict[str, list[str]]:
    """Returns the alerts by section. Those that other pages explain are under "other-alerts"."""
    found = defaultdict(list)
    group, = yaml.safe_load((REPOSITORY / "docker/monitoring/alerts.yml").read_text())["groups"]
    for rule in group["rules"]:
        page, section = rule["annotations"]["runbook"].removeprefix("docs/").split("#")
        name, delay = f"`{rule['alert']}`", f", after {rule['for']}" if "for" in rule else ""
        if page != PAGE:
            name, section = f"[{name}](../{page}#{section})", "other-alerts"
        found[section].append(f"{name} ({rule['labels']['severity']}{delay})")
    return found


def rows() -> list[list[str]]:
    """Returns each row's places, section, title, line and advice. A node cannot list problems that it does not have."""
    source = (REPOSITORY / "include/kv/client/problems_table.h").read_text().replace("\\\n", "")
    texts = r',\s*((?:"[^"]*"\s*)+)' * 4
    found = re.findall(rf" X\(\s*\w+,\s*\w+,\s*(\w+){texts}\)", source)
    assert len(found) == len(re.findall(r" X\(\s*[A-Z]", source)) > 0
    return [[places, *("".join(re.findall(r'"([^"]*)"', text)) for text in rest)] for places, *rest in found]


def headline(title: str, line: str) -> str:
    """Returns the words with which `status` begins the problem's line."""
    words = re.split(r"[.;] |:| \(", title if line in ("", "{detail}") else line)[0]
    return re.sub(r"\{\w+\}", "…", words[0].upper() + words[1:])


def general(advice: str) -> str:
    """Leaves out the sentences that describe one particular case."""
    sentences = re.split(r"(?<=\.) ", advice.replace("{n}`", "N`"))
    return " ".join(sentence for sentence in sentences if "{" not in sentence)


def anchor(heading: str) -> str:
    return re.sub(r"[^\w\- ]", "", heading.lower()).replace(" ", "-")


def repeats_heading(words: str, section: str) -> bool:
    return set(anchor(words).split("-")) - {"a", "the", "this"} <= set(section.split("-"))


def blocks(lab: Lab) -> dict[str, str]:
    headings = re.findall(r"^#+ (.*)$", (REPOSITORY / "docs" / PAGE).read_text(), re.M)
    problems: dict[str, dict[str, str]] = defaultdict(dict)
    for places, section, title, line, advice in rows():
        assert not section or section in map(anchor, headings), f"{PAGE} has no section {section}"
        if section and places != "PAGE":  # the status page shows the advice itself
            assert general(advice), f"each sentence has a mark: {advice}"
            problems[section].setdefault(headline(title, line), general(advice))

    found = defaultdict(str, {section: f"Alert{'s' * (len(names) > 1)}: {', '.join(names)}\n\n"
                              for section, names in alerts().items()})
    for section, advices in problems.items():
        headlines = {words: f"**{words}{'' if words.endswith('…') else '.'}** " for words in advices
                     if len(advices) > 1 or not repeats_heading(words, section)}
        if section not in WITH_OWN_ADVICE:
            found[section] += "".join(f"{headlines.get(words, '')}{advice}\n\n" for words, advice in advices.items())
        elif headlines:
            found[section] += f"Message{'s' * (len(headlines) > 1)}: {''.join(headlines.values())}"
    return found
