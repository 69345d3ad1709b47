"""Runs the same tests on `ProcessPoolExecutor` and `prism.Executor`."""

import asyncio
import functools
import itertools
import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import venv
from concurrent import futures
from concurrent.futures.process import BrokenProcessPool
from pathlib import Path

import cloudpickle
import prism
import pytest

cloudpickle.register_pickle_by_value(sys.modules[__name__])


@pytest.fixture(params=[futures.ProcessPoolExecutor, prism.Executor])
def cls(request):
    return request.param


@pytest.fixture
def kind(cls):
    """The tests' own environment is large, so only `script` uploads one."""
    return functools.partial(cls, python="python3") if cls is prism.Executor else cls


@pytest.fixture
def pool(kind):
    with kind(2) as executor:
        yield executor


@pytest.fixture
def script(cls, tmp_path):
    """Returns the command of a script in a new venv. The script has the executor's class as `Pool`."""
    venv.create(tmp_path / ".venv", symlinks=True)
    [site] = tmp_path.glob(".venv/lib/*/site-packages")
    shutil.copytree(cloudpickle.__path__[0], site / "cloudpickle")

    def command(text, files=None):
        main = f"from {cls.__module__} import {cls.__name__} as Pool\n{text}"
        for name, content in {"main.py": main, **(files or {})}.items():
            path = tmp_path / name.format(site=site)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)
        return [tmp_path / ".venv/bin/python", tmp_path / "main.py"]

    return command


def output(command):
    return subprocess.check_output(command, text=True, timeout=300)


def interval():
    start = time.time()
    time.sleep(0.5)
    return start, time.time()


def started(future):
    deadline = time.monotonic() + 300
    while not (future.running() or future.done()):
        assert time.monotonic() < deadline
        time.sleep(0.01)
    return future


def test_keyword_arguments_may_have_any_name(pool):
    assert pool.submit(dict, fn=1, self=2).result() == {"fn": 1, "self": 2}


@pytest.mark.parametrize("chunksize", [1, 2, 50])
def test_map_keeps_order_and_ends_with_the_shortest_input(pool, chunksize):
    assert list(pool.map(pow, [2, 3, 4], itertools.count(), chunksize=chunksize)) == [1, 3, 16]


def test_invalid_settings_are_refused(kind, pool):
    pytest.raises(ValueError, kind, 0)
    pytest.raises(TypeError, kind, initializer=1)
    pytest.raises(ValueError, pool.map, abs, [1], chunksize=0)


@pytest.mark.parametrize("bad", ["text", threading.Lock()], ids=["raises", "unpicklable"])
def test_map_yields_the_results_before_an_error(pool, bad):
    results = pool.map(abs, [-1, bad, -3])
    assert next(results) == 1
    pytest.raises(TypeError, next, results)


def test_map_times_out(pool):
    pytest.raises(futures.TimeoutError, next, pool.map(time.sleep, [2], timeout=0))


@pytest.mark.parametrize(
    ("call", "error"),
    [
        ((sys.exit, 3), SystemExit),
        ((next, iter(())), StopIteration),
        ((id, threading.Lock()), TypeError),
        ((threading.Lock,), TypeError),
        ((os._exit, 9), BrokenProcessPool),
        ((os._exit, 0), BrokenProcessPool),
    ],
)
def test_a_failure_reaches_the_future(pool, call, error):
    assert isinstance(pool.submit(*call).exception(), error)


def test_an_exception_has_the_remote_traceback(pool):
    assert "in mkdir" in str(pool.submit(Path("/dev/null/a").mkdir).exception().__cause__)


def test_a_failed_initializer_breaks_the_call(kind):
    with kind(1, None, int, ("x",)) as pool:
        assert isinstance(pool.submit(int).exception(), BrokenProcessPool)


def test_max_workers_limits_submitted_calls(kind):
    with kind(1) as pool:
        calls = [pool.submit(interval) for _ in range(3)]
    times = [moment for call in calls for moment in call.result(0)]
    assert times == sorted(times)


def test_a_running_call_cannot_be_cancelled(pool):
    assert not started(pool.submit(time.sleep, 2)).cancel()


def test_waiting_returns_a_cancelled_call(kind):
    with kind(1) as pool:
        calls = [pool.submit(time.sleep, seconds) for seconds in (2, 0, 0, 0, 0)]
        assert calls[-1].cancel()
        assert set(futures.as_completed(calls, 300)) == set(calls)


def test_shutdown_cancels_only_waiting_calls(kind):
    pool = kind(1)
    first, *_, last = [pool.submit(time.sleep, 1) for _ in range(20)]
    started(first)
    pool.shutdown(cancel_futures=True)
    assert first.result(0) is None and last.cancelled()


def test_shutdown_cancels_the_rest_of_a_map(kind):
    pool = kind(1)
    results = pool.map(time.sleep, [0.5] * 2000)
    next(results)
    pool.shutdown(cancel_futures=True)
    pytest.raises(futures.CancelledError, list, results)


def test_calls_are_refused_after_shutdown(pool):
    pool.shutdown()
    pytest.raises(RuntimeError, pool.submit, int)


def test_an_exception_in_the_block_lets_calls_finish(kind):
    with pytest.raises(KeyError), kind(1) as pool:
        call = pool.submit(abs, -1)
        raise KeyError
    assert call.result(0) == 1


def test_a_callback_can_submit(pool):
    second = futures.Future()
    pool.submit(abs, -1).add_done_callback(lambda first: second.set_result(pool.submit(str, first.result())))
    assert second.result(300).result() == "1"


def test_asyncio_accepts_the_executor(pool):
    async def main():
        return await asyncio.get_running_loop().run_in_executor(pool, abs, -1)

    assert asyncio.run(main()) == 1


def test_an_initializer_sets_the_scripts_globals(script):
    text = """
def prepare(value):
    global base
    base = value
def add(n):
    return base + n
with Pool(initializer=prepare, initargs=(10,)) as pool:
    print(*pool.map(add, [1, 2]))
"""
    assert output(script(text)) == "11 12\n"


def test_packages_and_local_modules_are_available(script, tmp_path):
    files = {
        "{site}/installed.py": "N = 1",
        "{site}/editable.pth": str(tmp_path / "src"),
        "src/editable/__init__.py": "import pkgutil; N = int(pkgutil.get_data(__name__, 'n.txt'))",
        "src/editable/n.txt": "2",
        "runner.py": "def n():\n    from space.inner import N\n    return N",
        "space/inner.py": "N = 3",
    }
    text = """
import runner
def work():
    import installed, editable
    return installed.N, editable.N, runner.n()
with Pool() as pool:
    print(*pool.submit(work).result())
"""
    assert output(script(text, files)) == "1 2 3\n"


def test_output_reaches_the_callers_streams(script):
    text = "import os\nwith Pool() as pool: pool.submit(os.system, 'echo é; printf problem >&2')"
    done = subprocess.run(script(text), capture_output=True, text=True, timeout=300)
    assert (done.stdout, done.stderr) == ("é\n", "problem")


def test_exit_waits_for_submitted_calls(script):
    assert output(script("pool = Pool(1)\nfor n in range(2): pool.submit(print, n)")) == "0\n1\n"


def test_a_running_call_shows_output_and_stops_at_ctrl_c(script):
    text = """
import signal, time
signal.signal(signal.SIGINT, signal.default_int_handler)
def work():
    time.sleep(1)
    print("started", flush=True)
    time.sleep(600)
with Pool(1) as pool:
    pool.submit(work).result()
"""
    with subprocess.Popen(script(text), stdout=subprocess.PIPE, start_new_session=True) as process:
        assert process.stdout.readline() == b"started\n"
        os.killpg(process.pid, signal.SIGINT)
        assert process.wait(120) == -signal.SIGINT
