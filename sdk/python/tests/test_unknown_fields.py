"""An actor's state keeps the fields of a newer version through a rollback."""

import unittest
from dataclasses import dataclass

from prism.agents.attributes import Attributes


@dataclass
class User:
    name: str


class Shop:
    users: dict[str, User]
    queue: list[User]


def after_turns(saved, *turns):
    attributes = Attributes(shop := Shop(), saved, has_handler=True)
    for turn in turns:
        turn(shop)
        attributes.commit(attributes.update())
    return saved


class UnknownFieldsTest(unittest.TestCase):
    def test_a_changed_object_keeps_them_and_a_deleted_one_does_not(self):
        saved = {"users": {"a": {"name": "Ada", "paid": 1}, "b": {"name": "Bob", "paid": 2}}}
        after_turns(saved, lambda it: setattr(it.users["a"], "name", "Eve"), lambda it: it.users.pop("b"))
        self.assertEqual(saved, {"users": {"a": {"name": "Eve", "paid": 1}}})

    def test_a_new_object_does_not_get_them(self):
        saved = {"users": {"a": {"name": "Ada", "paid": 1}}, "queue": [{"name": "Bob", "paid": 2}]}
        after_turns(
            saved, lambda it: it.users.update(a=User("Eve")), lambda it: it.queue.insert(0, User("Bob"))
        )
        queue = [{"name": "Bob"}, {"name": "Bob", "paid": 2}]
        self.assertEqual(saved, {"users": {"a": {"name": "Eve"}}, "queue": queue})

    def test_they_move_with_their_list_items(self):
        queue = [{"name": str(number), "paid": number} for number in range(300)]
        saved = after_turns(
            {"queue": list(queue)},
            lambda it: it.queue.append(User("new")),
            lambda it: it.queue.pop(280),
            lambda it: it.queue.pop(0),
        )
        self.assertEqual(saved["queue"], [*queue[1:280], *queue[281:], {"name": "new"}])
