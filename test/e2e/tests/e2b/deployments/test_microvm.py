"""Runs with `--e2b-isolation=microvm`, and the interpreter's template mapped to the image `python`."""

import subprocess
from pathlib import Path

from e2b_code_interpreter import Sandbox

# Emulated guests are slow.
SECONDS = 600


def evaluate(sandbox, code):
    execution = sandbox.run_code(code, timeout=SECONDS, request_timeout=SECONDS)
    assert execution.error is None
    return execution.text


def test_forks_keep_variables_and_draw_different_numbers(tmp_path):
    # With the host's /usr instead of an image, a fork would copy only files.
    subprocess.run(["bash", Path(__file__).with_name("python-image.sh")], cwd=tmp_path, check=True)
    with Sandbox.create(timeout=SECONDS, request_timeout=SECONDS) as source:
        evaluate(source, "import random; random.seed(1); x = 42")
        first, second = source.fork(count=2, timeout=SECONDS, request_timeout=SECONDS)
        with first, second:
            sandboxes = (source, first, second)
            assert [evaluate(box, "x") for box in sandboxes] == ["42"] * 3
            assert len({float(evaluate(box, "random.random()")) for box in sandboxes}) == 3


def test_a_snapshot_without_an_image_keeps_files():
    with Sandbox.create("base", timeout=SECONDS, request_timeout=SECONDS) as source:
        source.files.write("note", "kept")
        snapshot = source.create_snapshot(request_timeout=SECONDS)
    with Sandbox.create(snapshot.snapshot_id, timeout=SECONDS, request_timeout=SECONDS) as copy:
        assert copy.files.read("note") == "kept"
