"""Tests what keeps recorded work when a program or the SDK changes."""

import unittest

from choices import Choice, Delete, Keep
from memory_agent import MemoryAgent

import prism
from prism._json import store
from prism.adapters.failures import dump_error, load_error
from prism.adapters.runs import RecordedRuns
from prism.agents.actions import Action, Plan
from prism.agents.history import History
from prism.testing import journal

A, B, NEW = (f"chat:{digit * 12}" for digit in "abc")


def recorded(*names, reached=()):
    steps = [dict(name=name, sequence=n, cancelled=False, skippable=False) for n, name in enumerate(names, 1)]
    history = History({"history": steps})
    history.reach(reached)
    return RecordedRuns(history)


class EditedPrompts(unittest.TestCase):
    def test_an_edited_run_takes_the_run_of_its_turn(self):
        runs = recorded("receive", f"{A}/model", reached=["receive"])
        self.assertEqual([runs.select(NEW), runs.select(f"{NEW}#2")], [A, f"{NEW}#2"])

    def test_a_later_turns_run_is_not_taken(self):
        self.assertEqual(recorded("receive", f"{A}/model").select(NEW), NEW)

    def test_reordered_runs_keep_their_own(self):
        self.assertEqual(list(map(recorded(f"{A}/model", f"{B}/model").select, [B, A])), [B, A])

    def test_overlapping_runs_are_not_guessed(self):
        self.assertEqual(recorded(f"{A}/prompt", f"{B}/prompt", f"{A}/model").select(NEW), NEW)

    def test_an_inserted_run_is_reported(self):
        runs = recorded(f"{A}/model")
        runs.select(NEW)
        self.assertRaises(prism.UsageError, runs.select, A)

    def test_a_taken_answer_reaches_no_new_step_before_the_next_wait(self):
        runs = recorded(f"{A}/model", "mail:1", "receive:1")
        runs.select(NEW)
        for step in ("mail:1", "receive:1"):
            self.assertIn(A, runs.guard("step", {"name": "notify:1"}))
            self.assertIsNone(runs.guard("step", {"name": step}))
            runs._history.reach([step])
        self.assertIsNone(runs.guard("step", {"name": "notify:1"}))

    def test_an_unfinished_run_continues_but_its_answer_is_not_stashed(self):
        runs = recorded(f"{A}/model")
        runs.select(NEW)
        self.assertIsNone(runs.guard("step", {"name": f"{A}/model#2"}))
        self.assertIn(A, runs.guard("stash", {"fiber": "chat"}))


class InstantAgent(MemoryAgent):
    """Answers each call at once, with the call's own fields."""

    def serve(self, call, request):
        if "call" in request and request["name"] not in self.steps:
            step = journal.begin(self.record, {**request, "call": {"to": "nobody"}})
            step.input = None
            self.record.conclude(step, {"result": request["call"]})
        return super().serve(call, request)


class Pins(unittest.TestCase):
    def test_each_turn_keeps_its_value(self):
        agent = InstantAgent()
        agent.run(lambda: prism.pin("file", Keep("a")))
        turns = agent.run(lambda: [prism.pin("file", Keep("b")) for _ in range(2)])
        self.assertEqual(turns, [Keep("a"), Keep("b")])

    def test_before_corrects_a_pin_that_was_added_with_a_new_value(self):
        agent = InstantAgent()
        agent.run(lambda: prism.sleep(0))
        agent.run(lambda: prism.pin("style", "kind"))
        self.assertEqual(agent.run(lambda: prism.pin("style", "kind", before="brief")), "brief")


class OlderJournals(unittest.TestCase):
    def test_an_untagged_call_is_not_repeated(self):
        agent, value = InstantAgent(), Delete("x")
        agent.run(lambda: Action(lambda: Plan("call", {"body": value}))())
        call = Action(lambda: Plan("call", {}).carry("body", value, lambda: store(Choice, value)))
        for _ in range(2):
            bodies = agent.run(lambda: [call()["body"], call()["body"]])
            self.assertEqual((bodies, len(agent.steps)), ([{"path": "x"}, store(Choice, value)], 2))


class ClientError(Exception):
    def __init__(self, message, *, status):
        super().__init__(message)
        self.status, self.connection = status, lambda: None


class Failures(unittest.TestCase):
    def test_an_error_with_live_objects_keeps_its_class_text_and_data(self):
        error = load_error(dump_error(ClientError("busy", status=503)), ValueError())
        self.assertEqual((type(error), str(error), error.status), (ClientError, "busy", 503))
