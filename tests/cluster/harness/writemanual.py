"""Rewrites the generated parts of the manual from build/simple-kv, or from the program in KV_BINARY."""

import contextlib
import tempfile
from pathlib import Path

import manual
from kvtest import Lab

if __name__ == "__main__":
    for source in manual.SOURCES:
        with tempfile.TemporaryDirectory() as directory, contextlib.closing(Lab(Path(directory))) as lab:
            page, text = manual.generate(source, lab)
        page.write_text(text)
