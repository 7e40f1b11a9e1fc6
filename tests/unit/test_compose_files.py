"""docker/add-compose-file.sh adds a file to COMPOSE_FILE, and loses neither another file nor another setting."""

import shutil
import subprocess
from pathlib import Path

import pytest

SCRIPT = Path(__file__).resolve().parents[2] / "docker/add-compose-file.sh"
BASE, BACKUPS, OVERRIDE = "docker-compose.yml", "docker/backups.yml", "docker-compose.override.yml"


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    (tmp_path / "docker").mkdir()
    (tmp_path / BACKUPS).touch()
    shutil.copy(SCRIPT, tmp_path / "docker")
    return tmp_path


def add(checkout: Path, *words: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run([checkout / "docker" / SCRIPT.name, *words], capture_output=True, text=True, check=False)


@pytest.mark.parametrize("before, after", [
    ("A=$b c\n\n# note", f"A=$b c\n\n# note\nCOMPOSE_FILE={BASE}:{BACKUPS}\n"),
    ("COMPOSE_FILE=old.yml\nA=b\nexport COMPOSE_FILE='my own.yml' # note\r\n",
     f"A=b\nCOMPOSE_FILE=my own.yml:{BACKUPS}\n"),
    (f"COMPOSE_FILE={BASE}:./{BACKUPS}\n", f"COMPOSE_FILE={BASE}:./{BACKUPS}\n"),
])
def test_other_settings_and_files_stay(checkout: Path, before: str, after: str) -> None:
    (checkout / ".env").write_text(before)
    for name in BACKUPS, f"./{BACKUPS}":
        assert add(checkout, name).returncode == 0
        assert (checkout / ".env").read_text() == after


@pytest.mark.parametrize("name, files", [(BACKUPS, f"{BASE}:{BACKUPS}:{OVERRIDE}"), (OVERRIDE, f"{BASE}:{OVERRIDE}")])
def test_a_new_list_ends_with_the_override_file(checkout: Path, name: str, files: str) -> None:
    (checkout / OVERRIDE).touch()
    assert add(checkout, name).returncode == 0
    assert (checkout / ".env").read_text() == f"COMPOSE_FILE={files}\n"


@pytest.mark.parametrize("words", [[], ["backups.yml"], [BACKUPS, BACKUPS]])
def test_a_wrong_argument_changes_nothing(checkout: Path, words: list[str]) -> None:
    refused = add(checkout, *words)
    assert refused.returncode == 2 and BACKUPS in refused.stderr and not (checkout / ".env").exists()
