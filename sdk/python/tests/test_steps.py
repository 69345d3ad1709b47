"""Tests the naming and replay of steps against a journal in memory."""

import asyncio
import itertools
import json
import unittest

import prism
from prism.agents.scope import Scope
from prism.agents.session import Session

numbers = itertools.count()


@prism.step
def draw(label="") -> int:
    return next(numbers)


@prism.step
async def draw_async(label="") -> int:
    await asyncio.sleep(0)
    return next(numbers)


class Journal:
    """A transport that records results by step name."""

    def __init__(self):
        self.results = {}

    async def post(self, path, body):
        request = json.loads(body)
        name = request["name"]
        if path == "/v1/finish":
            self.results[name] = request["result"]
        step = {"name": name, "attempt": 1, "effect_key": name, "state": "RUNNING"}
        if name in self.results:
            step.update(state="COMPLETED", result=self.results[name])
        return 200, json.dumps(step).encode()

    def run(self, program):
        session = Session(self)
        session.started = {"stashes": {}}
        with Scope(session):
            result = program()
            return asyncio.run(result) if asyncio.iscoroutine(result) else result


class Steps(unittest.TestCase):
    def setUp(self):
        self.journal = Journal()

    def replayed(self, program):
        result = self.journal.run(program)
        self.assertEqual(self.journal.run(program), result)
        return result

    def test_the_name_format_is_stable(self):
        def program():
            with prism.fiber("a/b"):
                return draw(), draw()

        self.journal.run(program)
        self.assertEqual(list(self.journal.results), ["a%2Fb/draw:44136fa355b3", "a%2Fb/draw:44136fa355b3#2"])

    def test_each_identical_call_runs(self):
        named = prism.step(lambda: next(numbers), name="fixed")
        self.assertEqual(len(self.replayed(lambda: {draw(), draw(), named(), named()})), 4)

    def test_replay_ignores_order_and_calling_style(self):
        first = self.journal.run(lambda: {label: draw(label) for label in "ab"})
        self.assertEqual(self.journal.run(lambda: {label: draw(label=label) for label in "ba"}), first)

    def test_parallel_branches_keep_their_results_in_another_order(self):
        async def task(_):
            return await draw_async()

        def run(function, items):
            return self.journal.run(lambda: prism.parallel(function, items))

        for function in (task, lambda _: draw()):
            first = run(function, "abc")
            self.assertEqual(len(set(first)), 3)
            self.assertEqual(run(function, "cba"), first[::-1])

    def test_one_task_can_gather_identical_calls(self):
        async def program():
            return set(await asyncio.gather(draw_async(), draw_async()))

        self.assertEqual(len(self.replayed(program)), 2)

    def test_identical_calls_from_two_tasks_are_refused(self):
        async def task():
            await draw_async()

        async def program():
            await asyncio.gather(task(), task())

        self.assertRaises(prism.UsageError, self.journal.run, program)

    def test_skipped_nested_steps_do_not_shift_later_ones(self):
        outer = prism.step(lambda: draw())
        self.assertEqual(len(self.replayed(lambda: {outer(), draw()})), 2)

    def test_a_first_run_returns_the_json_form(self):
        self.assertEqual(self.replayed(prism.step(lambda: {1: (2, 3)})), {"1": [2, 3]})

    def test_an_opaque_argument_must_be_ignored(self):
        self.assertRaises(prism.UsageError, self.journal.run, lambda: draw(object()))
        fetch = prism.step(lambda client: next(numbers), ignore=["client"])
        self.replayed(lambda: fetch(object()))

    def test_a_save_inside_a_writing_step_is_refused(self):
        @prism.step(writes=True)
        def build():
            self.assertRaises(prism.UsageError, prism.command, ["true"])

        self.journal.run(build)
