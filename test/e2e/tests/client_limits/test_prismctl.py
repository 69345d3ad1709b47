"""Uses prismctl at each documented limit and one past it."""

import json
import subprocess
from pathlib import Path

import pytest


@pytest.fixture(autouse=True)
def directory(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def ctl(words, *args, stdin=""):
    done = subprocess.run(["prismctl", *words.split(), *args], input=stdin, capture_output=True, text=True)
    if done.returncode:
        raise RuntimeError(done.stderr[-2000:])
    return done.stdout


def check(use, limit, cause):
    result = use(limit)
    with pytest.raises(RuntimeError, match=cause):
        use(limit + 1)
    return result


@pytest.mark.parametrize(
    ("field", "value", "limit"),
    [
        ("job", lambda n: "x" * n, 63),
        ("task", lambda n: "é" * n, 4096),
        ("labels", lambda n: {f"{i:063}": "x" * 256 for i in range(n)}, 64),
        ("env", lambda n: {"A": "x" * (n - 1)}, 64 << 10),
        ("map", lambda n: {"lines": ["x" * n]}, 64 << 10),
        ("pids", int, 100_000),
        ("retries", int, 100),
        ("priority", int, 100),
    ],
)
def test_a_job_runs_with_a_field_at_its_limit(field, value, limit):
    def run(n):
        ctl("job submit --wait -", stdin=json.dumps({"job": field, "command": ["true"], field: value(n)}))

    check(run, limit, f"{limit}|{limit:,}|{limit >> 10} ?Ki")


def test_a_toml_file_has_4_mib():
    def run(n):
        Path("job.toml").write_text('job = "toml"\ncommand = ["true"]\n'.ljust(n, "#"))
        ctl("job submit --wait job.toml")

    check(run, 4 << 20, "4 ?Mi")


def test_standard_input_has_16_mib():
    size = (16 << 20) - 1024  # The script that redirects the input is an inline file too.
    assert int(ctl("run --stdin -- wc -c", stdin="x" * size)) == size
    with pytest.raises(RuntimeError, match="16 MiB"):
        ctl("run --stdin -- wc -c", stdin="x" * ((16 << 20) + 1))


def test_a_map_has_a_million_lines():
    ctl("job submit --name blocker --cpu 10m -- sleep 600")
    check(lambda n: ctl("job submit --after blocker --map - -- true", stdin="x\n" * n), 10**6, "1,?000,?000")


def test_a_secret_has_64_kib():
    check(lambda n: ctl("secret set wide", stdin="x" * n), 64 << 10, "64 ?Ki|65,?536")
    assert int(ctl("run --secret wide --", "printf %s $WIDE | wc -c")) == 64 << 10


def test_a_key_has_16_mib():
    check(lambda n: ctl("key set wide -", stdin=json.dumps("x" * (n - 2))), 16 << 20, "16 ?Mi|16777216")
    assert len(ctl("key get wide").strip()) == 16 << 20


def test_an_agents_input_has_16_mib():
    def run(n):
        Path("input").write_text(json.dumps("x" * (n - 2)))
        ctl(f"agent run input-{n} --python none --input @input -- true")

    check(run, 16 << 20, "16 ?Mi|16777216")


def test_a_certificate_lasts_90_days():
    check(lambda n: ctl(f"ca issue c{n} --expires-in {n}s"), 90 * 86400, "90 ?d")


def test_a_compose_file_has_2_mib():
    def load(n):
        Path("compose.yaml").write_text("services: {a: {image: localhost/a}}\n".ljust(n, "#"))
        ctl("stack config")

    check(load, 2 << 20, "2 ?Mi|2097152")
