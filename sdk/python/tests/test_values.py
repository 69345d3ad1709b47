"""Tests conversion by type hints, and schemas."""

import json
import unittest
from dataclasses import dataclass, field
from datetime import datetime, timezone
from decimal import Decimal
from enum import Enum
from typing import Literal, Optional, TypedDict, Union

import prism
from prism._json import digest, dumps
from prism._schema import method_schemas, schema
from prism.agents.signature import Signature


class Colour(Enum):
    RED = 1


@dataclass
class Tree:
    colour: Colour
    children: "list[Tree]" = field(default_factory=list)


class Row(TypedDict):
    price: Decimal


class Values(unittest.TestCase):
    def test_values_survive_a_round_trip(self):
        for hint, value in [
            (Tree, Tree(Colour.RED, [Tree(Colour.RED)])),
            (dict[int, tuple[str, bytes]], {1: ("é", b"\xff")}),
            (tuple[int, ...], (1, 10**30)),
            (set[int], {1, 2}),
            (Optional[datetime], datetime(2030, 1, 2, tzinfo=timezone.utc)),
            (Union[float, int], 1),
            (Row, {"price": Decimal("0.10")}),
            (prism.Approval, prism.Approval("id", "denied", None, "no")),
        ]:
            with self.subTest(hint=hint):
                self.assertEqual(repr(prism.decode(hint, json.loads(dumps(value)))), repr(value))

    def test_mismatches_are_refused(self):
        for hint, value in [
            (int, True),
            (list[str], "ab"),
            (tuple[int, int], [1]),
            (Literal["a"], "b"),
            (Tree, {}),
        ]:
            with self.subTest(hint=hint), self.assertRaises(TypeError):
                prism.decode(hint, value)

    def test_an_object_can_be_the_only_argument(self):
        def plant(tree: Tree): ...

        for body in ({"colour": 1}, {"tree": {"colour": 1}}):
            self.assertEqual(Signature(plant).arguments(body), {"tree": Tree(Colour.RED)})
        self.assertRaises(TypeError, Signature(plant).arguments, {"three": {"colour": 1}})

    def test_digests_ignore_the_order_of_keys_and_sets(self):
        self.assertEqual(digest({"a": set("cba"), "b": 1}), digest({"b": 1, "a": ["a", "b", "c"]}))

    def test_a_recursive_type_has_a_finite_schema(self):
        expected = {"colour": {"enum": [1]}, "children": {"type": "array", "items": {}}}
        self.assertEqual(schema(Tree)["properties"], expected)

    def test_only_parameters_without_defaults_are_required(self):
        def find(self, text: str, limit: int = 5) -> Optional[int]: ...

        schemas = method_schemas(find)
        self.assertEqual(schemas["input"]["required"], ["text"])
        self.assertEqual(schemas["output"], {"anyOf": [{"type": "integer"}, {"type": "null"}]})
