"""An actor's list in Pydantic's format is saved in parts, like a plain one."""

# needs: frameworks

import unittest
from ipaddress import IPv4Address
from typing import Union

import pydantic  # noqa: F401

from prism.agents.attributes import Attributes


class Firewall:
    rules: list[Union[IPv4Address, int]]


class AdaptedLists(unittest.TestCase):
    def test_a_plain_item_is_appended_alone(self):
        actor, restarted, saved = Firewall(), Firewall(), {}
        actor.rules = [IPv4Address(number) for number in range(200)]
        for item in (IPv4Address("10.0.0.1"), 80):
            attributes = Attributes(actor, saved, has_handler=True)
            actor.rules.append(item)
            attributes.commit(update := attributes.update())
        self.assertEqual(
            update.changes, [{"path": ["rules", "$prism.pydantic"], "keep": 201, "append": [80]}]
        )
        Attributes(restarted, saved, has_handler=True)
        self.assertEqual(restarted.rules, actor.rules)
