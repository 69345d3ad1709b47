"""Shared code for reporting checks and running commands. A check is a function with a descriptive name that makes assertions.
Each prints one line: `ok NAME` or `FAILED NAME: details`."""

import json
import os
import platform
import shlex
import subprocess
import sys
import tempfile
import time

ROOT = os.getuid() == 0
WHO = "root" if ROOT else "an account"
KERNEL = tuple(int(n) for n in platform.release().split("-")[0].split(".")[:2])
# An ordinary account has sandboxes from this kernel on.
SANDBOXES = ROOT or KERNEL >= (5, 11)
LONG = os.environ.get("PRISM_TEST_LONG") == "1"
CHECKS = []


def check(name, when=True, long=False):
    """Registers a check. `when` says whether it applies to this machine and account; `long` limits it to the long tier."""

    def add(function):
        if when and (LONG or not long):
            CHECKS.append((name, function))
        return function

    return add


def main():
    """Runs the checks that the program has told, or those that contain a word of the command line."""
    wanted = [w.lower() for w in sys.argv[1:]]
    os.chdir(tempfile.mkdtemp(prefix="checks-"))
    for name, function in CHECKS:
        if wanted and not any(w in name.lower() for w in wanted):
            continue
        since = time.monotonic()
        try:
            function()
            print(f"ok {name} ({WHO}, {time.monotonic() - since:.1f} s)", flush=True)
        except Exception as e:  # Whatever it is, the other checks run.
            seen = " | ".join(f"{e or repr(e)}".split("\n"))
            print(f"FAILED {name} ({WHO}, {time.monotonic() - since:.1f} s): {seen[:1500]}", flush=True)


def run(command, status=0, timeout=400, stdin=""):
    """What a line of shell prints on both streams. It has to end with the status; None allows any."""
    process = subprocess.Popen(
        command if isinstance(command, list) else ["bash", "-c", command],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True,
    )
    try:
        output = process.communicate(stdin, timeout)[0]
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, 9)
        raise AssertionError(f"{command}: not over after {timeout} s: {process.communicate()[0][-800:]}") from None
    said = command if isinstance(command, str) else shlex.join(command)
    assert status is None or process.returncode == status, f"{said[:300]}: ended with {process.returncode}: {output[-1000:]}"
    return output


def document(command, **more):
    """The JSON that a command prints."""
    said = run(f"{command} -o json 2> /dev/null", **more)
    try:
        return json.loads(said)
    except ValueError:
        raise AssertionError(f"{command}: not JSON: {said[-500:]}") from None


def until(condition, what, seconds=60):
    """Waits for a condition; what it last answered is returned."""
    end = time.monotonic() + seconds
    while True:
        found = condition()
        if found:
            return found
        assert time.monotonic() < end, f"not within {seconds} s: {what}"
        time.sleep(0.5)


def same(found, expected, what):
    """Both are the same."""
    assert found == expected, f"{what}: expected {expected!r}, found {found!r}"


def submit(name, command, **more):
    """Submits a job of one task; the file is what a person would write."""
    spec = {"job": name, "command": command, "timeout": "3m", **more}
    run("prismctl job submit -", stdin=json.dumps(spec))


def result(name, seconds=400):
    """The recorded result of the only task of a job, once it is over."""
    run(f"prismctl job wait {name}", status=None, timeout=seconds)
    results = document(f"prismctl job results {name}")
    same(len(results), 1, "results")
    return results[0]


def shorter(path):
    """Leaves two beams of a sweep of digits, each with one pass over the data: emulation is slow, and they show as much."""
    with open(path, encoding="utf-8") as file:
        text = file.read()
    for old, new in (("random: 24", "random: 2"), ("[16, 32, 64]}", "[16]}\n  epochs: {choice: [1]}"), ("early_stop:", "# early_stop:")):
        assert old in text, f"{path} has no {old}"
        text = text.replace(old, new)
    with open(path, "w", encoding="utf-8") as file:
        file.write(text)
