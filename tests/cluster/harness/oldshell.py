"""Imitates a Mac, because no package source of the tests has bash 3.2."""

import shutil

TOOLS = "base64 dirname printenv sed tail tr".split()


def like_a_mac(directory, *programs):
    """Returns variables with which kv-cli.sh finds only a few tools and these programs. Its bash is dash, which
    understands less than bash 3.2, and takes its version from the environment."""
    directory.mkdir()
    (directory / "bash").symlink_to(shutil.which("dash"))
    for name in *TOOLS, *programs:
        (directory / name).symlink_to(shutil.which(name))
    return {"PATH": str(directory), "BASH_VERSION": "3.2.57(1)-release", "OSTYPE": "darwin23"}
