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


@pytest.mark.parametrize("value", ["pandas.DataFrame(big)", "{'a': big}"])
def test_a_large_value_is_shown_without_its_data(sandbox, value):
    (shown,) = run(sandbox, f"import numpy, pandas; big = numpy.random.rand(800_000, 10); {value}").results
    assert "..." in shown.text and not shown.data and not shown.json


def test_a_table_at_the_limit_has_its_data():
    with Sandbox.create() as sandbox:
        (shown,) = run(sandbox, "import numpy, pandas; pandas.DataFrame(numpy.random.rand(50_000, 10))").results
    assert len(shown.data["9"]) == 50_000


@pytest.mark.parametrize("mode", ["RGBA", "CMYK", "F"])
def test_pillow_shows_an_image(sandbox, mode):
    (image,) = run(sandbox, f"from PIL import Image; Image.new('{mode}', (2, 2)).show()").results
    assert is_png(image)
