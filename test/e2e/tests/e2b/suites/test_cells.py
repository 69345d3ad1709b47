"""What code written for a notebook expects of cells."""

import base64

import pytest
from e2b_code_interpreter import Sandbox


@pytest.fixture(scope="module")
def sandbox():
    with Sandbox.create() as created:
        yield created


def run(sandbox, code, **options):
    execution = sandbox.run_code(code, **options)
    assert execution.error is None
    return execution


def is_png(result):
    return base64.b64decode(result.png).startswith(b"\x89PNG")


def interrupt(sandbox, code, **options):
    def disconnect(_message):
        raise InterruptedError

    with pytest.raises(InterruptedError):
        sandbox.run_code(code, on_stdout=disconnect, **options)


def test_one_print_is_one_entry(sandbox):
    for _ in range(60):
        assert run(sandbox, "print('total', 42)").logs.stdout == ["total 42\n"]


def test_a_partial_line_arrives_while_the_cell_runs(sandbox):
    interrupt(sandbox, "import time; print('.', end=''); time.sleep(999)")
