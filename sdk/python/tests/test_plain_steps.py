"""Tests the short path of plain steps, and its handover to the general one."""

import contextlib
import io
import json
import sys
import unittest

import prism
from prism.agents.scope import Scope
from prism.agents.session import Session


class Journal:
    """A transport that loses the replies to some calls."""

    address = "memory"

    def __init__(self, lost=()):
        self.calls, self.steps, self.lost = [], {}, set(lost)

    async def post(self, path, body):
        request = json.loads(body)
        self.calls.append((path.rpartition("/")[2], request))
        name = request["name"]
        step = self.steps.setdefault(name, {"name": name, "attempt": 0, "effect_key": name, "state": "NEW"})
        if "result" in request:
            step.update(state="COMPLETED", result=request["result"])
        elif "error" in request:
            step.update(state="RETRYING")
        elif step["state"] in ("NEW", "RETRYING"):
            step.update(state="RUNNING", attempt=step["attempt"] + 1)
        if len(self.calls) in self.lost:
            raise ConnectionResetError
        return 200, json.dumps(step).encode()

    def run(self, program):
        session = Session(self)
        session.started, session.replays = {"fence": 1}, True
        with Scope(session), contextlib.redirect_stderr(io.StringIO()):
            return program()


@prism.step
def echo(value):
    return value


def count_functions(program):
    count = 0

    def note(frame, event, _):
        nonlocal count
        count += event == "call" and "prism" in frame.f_globals["__name__"].split(".")

    sys.setprofile(note)
    try:
        program()
    finally:
        sys.setprofile(None)
    return count


class PlainSteps(unittest.TestCase):
    def test_each_step_costs_two_requests_and_few_function_calls(self):
        for steps in (20, 200):
            journal = Journal()
            journal.run(lambda: echo("warm"))
            calls = journal.run(lambda steps=steps: count_functions(lambda: [echo(n) for n in range(steps)]))
            self.assertEqual(len(journal.calls), 2 * (steps + 1))
            # The general path needs more than 100.
            self.assertLess(calls, 75 * steps)

    def test_a_replay_returns_the_result_after_one_request(self):
        journal = Journal()
        self.assertEqual([journal.run(lambda: echo("a")) for _ in range(2)], ["a", "a"])
        self.assertEqual([name for name, _ in journal.calls], ["step", "finish", "step"])

    def test_a_lost_reply_repeats_the_request_but_not_the_function(self):
        runs = []

        @prism.step
        def effect() -> tuple[int, int]:
            runs.append(prism.current_step().number)
            prism.report_usage(tokens=3)
            return 1, 2

        for lost in (1, 2):
            journal, runs[:] = Journal([lost]), []
            self.assertEqual((journal.run(effect), runs), ((1, 2), [1]))
            self.assertEqual(journal.calls[lost - 1], journal.calls[lost])

    def test_a_failure_keeps_its_usage_and_is_retried(self):
        @prism.step
        def flaky() -> int:
            prism.report_usage(tokens=3)
            if prism.current_step().number == 1:
                raise OSError("refused")
            return 7

        journal = Journal()
        self.assertEqual(journal.run(flaky), 7)
        self.assertEqual([name for name, _ in journal.calls], ["step", "finish", "step", "finish"])
        self.assertEqual(journal.calls[1][1]["usage"]["tokens"], 3)
        self.assertNotEqual(journal.calls[0][1]["token"], journal.calls[2][1]["token"])

    def test_a_result_with_a_reserved_key_survives_a_replay(self):
        value = {"$prism.changes": 1}

        @prism.step
        def fetch():
            return value

        journal = Journal()
        self.assertEqual([journal.run(fetch) for _ in range(2)], [value, value])
