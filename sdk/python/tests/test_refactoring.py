"""Tests upgrades that change functions and the fields of classes."""

import unittest
from dataclasses import field, make_dataclass
from typing import Optional, Union

from memory_agent import MemoryAgent
from test_upgrades import InstantAgent

import prism
from prism._json import restore, restore_recorded
from prism.agents.history import History

Old = make_dataclass("Order", [("id", str), ("count", int, 1)])
New = make_dataclass(
    "Order", [("id", str), ("note", str, ""), ("count", int, 1), ("tags", list, field(default_factory=list))]
)


@prism.step
def ship(order):
    return repr(order)


class Fields(unittest.TestCase):
    def test_added_defaults_keep_steps_and_fibers(self):
        def program(kind):
            return lambda: [ship({1: [kind("a")]}), prism.parallel(ship, [kind("b")])]

        agent = InstantAgent()
        self.assertEqual(agent.run(program(Old)), agent.run(program(New)))

    def test_old_and_new_repeats_keep_their_order(self):
        agent = MemoryAgent()
        agent.run(lambda: ship(Old("a")))
        for _ in range(2):
            results = agent.run(lambda: [ship(New("a")), ship(New("a"))])
            self.assertEqual((results, len(agent.steps)), ([repr(Old("a")), repr(New("a"))], 2))

    def test_another_value_in_an_added_field_is_another_call(self):
        agent = MemoryAgent()
        agent.run(lambda: ship(Old("a")))
        self.assertIn("urgent", agent.run(lambda: ship(New("a", "urgent"))))

    def test_only_recorded_values_may_have_removed_fields(self):
        hint, data = list[Optional[Old]], [{"id": "a", "note": "x"}]
        self.assertEqual(restore_recorded(hint, data), [Old("a")])
        self.assertRaises(TypeError, restore, hint, data)

    def test_a_union_member_is_not_guessed(self):
        self.assertRaises(TypeError, restore_recorded, Union[Old, New], {"id": "a", "gone": 1})


class Functions(unittest.TestCase):
    def test_a_new_action_lists_the_functions(self):
        agent = InstantAgent()
        agent.run(lambda: ship("a"))
        agent.run(lambda: prism.call("x", "m"))
        self.assertIn("ship:000000000000", dict(agent.calls)["step"]["defined"])

    def test_steps_of_the_sdk_do_not_count_as_deleted_functions(self):
        names = ["patched.x#2", *(f"a.b/{label}:{'a' * 12}" for label in ("tool", "model.request", "ship"))]
        history = History({"history": [dict(name=name, sequence=1, cancelled=False) for name in names]})
        self.assertEqual(history.sdk_labels, {"patched.x", "tool", "model.request"})
