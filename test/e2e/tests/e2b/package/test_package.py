"""Tests the `prism` package against a real server."""

import asyncio
import os
import time

import prism
import pytest


def executor(**options):
    """Uses the node's Python, which avoids uploading the tests' environment."""
    return prism.Executor(python="python3", **options)


@pytest.fixture
def box():
    with prism.Sandbox.create() as created:
        yield created


def test_arguments_stay_text(box):
    assert box.run(["echo", "$HOME; é"]).stdout == "$HOME; é\n"


def test_a_failed_command_raises_with_its_error_output(box):
    with pytest.raises(prism.WorkFailed, match="broken"):
        box.run("echo broken >&2; exit 3")


def test_a_time_limit_is_not_an_exit_code(box):
    assert box.run("sleep 600", timeout=0.1, check=False).reason == "timeout"


def test_binary_input_is_returned_whole(box):
    data = os.urandom(3 << 20)
    assert box.run("cat", input=data).stdout_bytes == data


def test_a_command_may_ignore_its_input(box):
    assert box.run("head -c 1; exec <&-; sleep 0.3", input="x" * (8 << 20)).stdout == "x"


@pytest.mark.parametrize("size", [0, 25 << 20])
def test_a_file_is_read_as_written(box, size):
    data = os.urandom(size)
    box.write("new dir/a&b", data)
    assert [(file.name, file.size) for file in box.listdir("new dir")] == [("a&b", size)]
    assert box.read("new dir/a&b") == data


def test_a_process_survives_a_pause(box):
    process = box.start("cat", stdin=True)
    box.pause()
    box.resume()
    process.write("kept", close=True)
    assert process.wait().stdout == "kept"


def test_a_fork_has_its_own_files(box):
    box.write("file", "a")
    with box.fork()[0] as fork:
        fork.run("printf b >> file")
        assert (box.read("file"), fork.read("file")) == (b"a", b"ab")


def test_async_commands_run_concurrently():
    async def main():
        async with await prism.Sandbox.create.aio() as box:
            await box.run.aio("mkfifo pipe")
            return await asyncio.gather(box.run.aio("cat pipe"), box.run.aio("echo hi > pipe"))

    assert asyncio.run(main())[0].stdout == "hi\n"


def test_a_job_returns_results_in_order():
    files = {"a": '{"n": 1}', "b/c": '{"n": 2}', "b.c": ""}
    assert prism.Job.submit("cat {item}", map=["a", "b/c"], files=files).results() == [{"n": 1}, {"n": 2}]


def test_a_failed_task_raises():
    with pytest.raises(prism.WorkFailed, match="task 1"):
        prism.Job.submit("exit {index}", array=2).results()


def test_a_cancelled_job_has_no_results():
    job = prism.Job.submit("sleep 600", array=50)
    with pytest.raises(TimeoutError):
        job.wait(0)
    job.cancel()
    with pytest.raises(prism.WorkFailed, match="cancel"):
        job.results()


def test_a_sweep_returns_its_best_point():
    command = ["printf", '{"loss": %s}', "{x}"]
    sweep = prism.Sweep.submit(command, space={"x": [3, 1, 2]}, objective={"minimize": "loss"})
    assert sweep.best().point == {"x": 1}


def test_an_unknown_field_is_refused():
    with pytest.raises(prism.ApiError, match="arary"):
        prism.Job.submit("true", arary=2)


def test_map_runs_closures_in_order():
    offset = 100
    with executor() as cluster:
        results = cluster.map(lambda a, b: a * b + offset, range(3), [5, 6, 7], chunksize=2)
        assert list(results) == [100, 106, 114]


def test_an_exception_follows_the_earlier_results():
    results = executor().map(lambda n: 1 // n, [1, 0], chunksize=2)
    assert next(results) == 1
    with pytest.raises(ZeroDivisionError):
        next(results)


def test_a_crash_fails_the_future():
    assert isinstance(executor().submit(os._exit, 9).exception(), prism.WorkFailed)


def test_cancelling_a_future_cancels_its_job():
    blocker = prism.Job.submit("sleep 600")
    with executor(name="sleeper", after=blocker.id) as cluster:
        assert cluster.submit(time.sleep, 600).cancel()
    assert prism.Job("sleeper").wait() == "CANCELLED"
    blocker.cancel()


def test_async_map_imports_uploaded_modules():
    cluster = executor(files={"own.py": "N = 2"})
    assert asyncio.run(cluster.amap(lambda n: n * __import__("own").N, [4])) == [8]
