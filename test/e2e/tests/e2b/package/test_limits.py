"""Uses the `prism` package at its documented limits."""

import itertools
import os
import time

import prism
import pytest


def test_a_map_of_100_000_tasks_starts():
    with prism.Executor(python="python3") as cluster:
        results = cluster.map(str, range(100_000))
        assert list(itertools.islice(results, 10)) == list(map(str, range(10)))
        results.close()


def test_a_longer_map_needs_chunks():
    with prism.Executor(python="python3") as cluster:
        pytest.raises(prism.UsageError, cluster.map, abs, range(100_001))
        assert list(cluster.map(abs, range(100_001), chunksize=20_000)) == list(range(100_001))


def test_calls_beyond_256_jobs_wait():
    with prism.Executor(python="python3") as cluster:
        calls = [cluster.submit(time.sleep, 600) for _ in range(257)]
        cluster.terminate_workers()
    assert calls[-1].cancelled() and all(call.done() for call in calls)


def test_a_silent_call_outlasts_the_read_timeout(monkeypatch, capsys):
    monkeypatch.setattr("prism._gateway._TIMEOUT_SECONDS", 10)
    monkeypatch.setattr("prism.compute.client._RETRY_DELAYS", ())
    with prism.Executor(python="python3") as cluster:
        assert cluster.submit(os.system, "echo a; sleep 12; echo b").result() == 0
    assert capsys.readouterr().out == "a\nb\n"


def test_16_mib_of_output_are_shown(capsys):
    with prism.Executor(python="python3") as cluster:
        cluster.submit(lambda: print(("x" * 1023 + "\n") * (16 << 10), end="")).result()
    assert len(capsys.readouterr().out) == 16 << 20


def test_a_job_has_more_files_than_one_request():
    files = {f"d/{n}": str(n) for n in range(8001)}
    assert prism.Job.submit("""echo '{"n":' $(ls d | wc -l) }""", files=files).results() == [{"n": 8001}]


@pytest.mark.parametrize(
    ("spec", "limit"),
    [
        (lambda n: {"array": n}, 10_000_000),
        (lambda n: {"map": range(n)}, 1_000_000),
        (lambda n: {"map": ["x" * n]}, 64 << 10),
        (lambda n: {"files": dict.fromkeys(map(str, range(n)), "")}, 500_000),
    ],
    ids=["array", "lines", "line", "files"],
)
def test_a_job_is_accepted_up_to_the_limit(spec, limit):
    blocker = prism.Job.submit("sleep 600")
    try:
        prism.Job.submit("true", after=blocker.id, **spec(limit)).cancel()
        pytest.raises(prism.ApiError, prism.Job.submit, "true", after=blocker.id, **spec(limit + 1))
    finally:
        blocker.cancel()


def test_a_result_has_64_kib():
    text = "x" * ((64 << 10) - len('{"a":""}'))
    assert prism.Job.submit("cat r", files={"r": f'{{"a":"{text}"}}\n'}).results() == [{"a": text}]


def test_a_command_has_128_kib():
    with prism.Sandbox.create() as box:
        box.run(["true", "x" * ((128 << 10) - 64)])
        pytest.raises(prism.ApiError, box.run, ["true", "x" * (128 << 10)])


def test_a_finished_command_keeps_12_mib():
    with prism.Sandbox.create() as box:
        process = box.start("head -c 12M /dev/zero")
        process.wait()
        assert len(process.wait().stdout_bytes) == 12 << 20
