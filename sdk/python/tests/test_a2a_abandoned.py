"""Finds the unfinished calls among the steps of a cancelled turn."""

import unittest

from prism.a2a.abandoned import abandoned_calls


def tasks(*steps, named=None):
    """Each step is a label and a result. A step without a result was interrupted."""
    route = {"peer": ["http://peer", None], "task": named}
    views = [
        {"name": f"calls/a2a:1/a2a.{label}#0", "state": "FAILED" if it is None else "COMPLETED", "result": it}
        for label, it in [("connect", route), *steps]
    ]
    return [call.task for call in abandoned_calls(views)]


class AbandonedCalls(unittest.TestCase):
    def test_a_task_that_works_or_asks_is_unfinished(self):
        for last in (None, {"task": "t", "state": "input_required"}):
            self.assertEqual(tasks(("send", {"task": "t"}), ("wait", last)), ["t"])

    def test_a_message_in_doubt_has_only_the_task_that_the_program_named(self):
        self.assertEqual((tasks(("send", None)), tasks(("send", None), named="t")), ([None], ["t"]))

    def test_an_unsent_or_completed_call_is_left_alone(self):
        completed = {"task": "t", "state": "completed"}
        self.assertEqual(tasks(), [])
        self.assertEqual(tasks(("send", {"reply": completed})), [])
        self.assertEqual(tasks(("send", {"task": "t"}), ("wait", completed)), [])
