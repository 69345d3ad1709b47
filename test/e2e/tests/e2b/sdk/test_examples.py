"""Runs examples/e2b and compares the output with its README."""

import shutil
import subprocess
import sys
from pathlib import Path

import pytest

EXAMPLE = Path(__file__).resolve().parents[5] / "examples/e2b"


@pytest.mark.parametrize(("program", "file"), [(sys.executable, "main.py"), ("node", "main.mjs")], ids=["python", "node"])
def test_the_example_prints_the_documented_output(program, file, tmp_path):
    shutil.copy(EXAMPLE / file, tmp_path)
    (tmp_path / "node_modules").symlink_to("/opt/prism-test/e2b/node/node_modules")
    output = subprocess.check_output([program, file], cwd=tmp_path, text=True)
    assert f"```text\n{output}```" in (EXAMPLE / "README.md").read_text()
    assert (tmp_path / "rain.png").read_bytes().startswith(b"\x89PNG")
