"""An agent that uses the SDK at the limit named by its argument, and one past it."""

import re
import sys

import prism

VALUE = 16 << 20
VALUE_CAUSE = f"16 MiB|{VALUE}"


def text(size):
    """Return a string that has `size` bytes as JSON. Escaping its characters would triple that."""
    return "é" * (size // 2 - 1) + "x" * (size % 2)


def check(use, limit, cause=None, past=1):
    result = use(limit)
    try:
        use(limit + past)
    except prism.PrismError as error:
        assert re.search(cause or str(limit), str(error)), error
        return result
    raise AssertionError(f"{limit + past} was accepted")


def result():
    assert check(prism.step(text), VALUE, VALUE_CAUSE) == text(VALUE)


def key():
    check(lambda n: prism.set_key("k", text(n)), VALUE, VALUE_CAUSE)
    assert prism.get_key("k").value == text(VALUE)


def message():
    check(lambda n: prism.send("message", text(n)), VALUE, VALUE_CAUSE)
    assert prism.receive().body == text(VALUE)


def names():
    check(lambda n: prism.set_key("k" * n, 1), 256)
    check(lambda n: prism.subscribe("t" * n), 256)
    check(lambda n: prism.send("names", 1, subject="s" * n), 256)
    prism.receive("s" * 256)
    prism.step(name="n" * 257)(text)(2)  # The SDK shortens the names of steps.


def writes():
    @prism.step(max_attempts=1, on_exhausted="raise")
    def write(count):
        for n in range(count):
            prism.current_step().set_key(f"w{n}", count)

    check(write, 32)
    assert prism.get_key("w31").value == 32


def timers():
    check(lambda n: prism.timer("t0", f"{n}ms"), 100, past=-1)
    prism.timer("t0", None)
    check(lambda n: [prism.timer(f"t{i}", "1h") for i in range(n)], 100)


def output():
    for size in (256 << 10, (256 << 10) + 1):
        done = prism.command(["sh", "-c", f"head -c {size} /dev/zero; head -c {size} /dev/zero >&2"])
        assert (len(done.stdout), len(done.stderr), done.truncated) == (256 << 10, 256 << 10, size > 256 << 10)


def stream():
    @prism.step(max_attempts=1, on_exhausted="raise")
    def speak(size):
        prism.stream("\n" * size)

    check(speak, VALUE, VALUE_CAUSE)


def approval():
    check(lambda n: prism.approval.start("x" * n), 4096, "4096|4 KiB")
    check(lambda n: prism.approval.start("x", text(n)), 64 << 10, "65536|64 KiB")


def stashes():
    def stash(name, size):
        with prism.fiber(name) as fiber:
            fiber.stash(text(size))

    stash("first", VALUE)
    check(lambda n: stash("second", n), 8 << 20, f"24 MiB|{24 << 20}")


def job_results():
    def run(tasks):
        script = """printf '{"a":"%065000d"}' 0"""
        return prism.run_job({"job": f"results-{tasks}", "command": ["sh", "-c", script], "array": tasks})

    kept, dropped = run(128), run(130)  # Just under and just over 8 MiB.
    assert len(kept["results"]) == 128 and not kept.get("truncated")
    assert dropped["results"] is None and dropped["truncated"]


def streams():
    @prism.step
    def speak(size):
        prism.stream("x" * size)
        return prism.current_step().name

    count, size = map(int, sys.argv[2:])
    return [speak(size) for _ in range(count)]


def shell():
    assert prism.command(["sh", "-c", sys.argv[2]], cwd="/agent").exit_code == 0


prism.agent(globals()[sys.argv[1]]).run()
