"""The scheduled workflow runs every part of tests/run.sh --long. actionlint checks the rest."""
import pathlib
import subprocess

import yaml

ROOT = pathlib.Path(__file__).resolve().parents[2]


def test_each_part_has_a_scheduled_job():
    refusal = subprocess.run([ROOT / "tests/run.sh", "no-such-part"], capture_output=True, text=True).stderr
    known = refusal.partition("known: --help --docker --no-install --full --long ")[2].split()
    jobs = yaml.safe_load((ROOT / ".github/workflows/long.yml").read_text())["jobs"]
    scheduled = [jobs["seeds"]["with"]["long"], *jobs["weekly"]["strategy"]["matrix"]["part"]]
    assert sorted(scheduled) == sorted(known)
