"""Tests the encoding of Pydantic models."""

# needs: frameworks

import json
import unittest

from memory_agent import MemoryAgent
from pydantic import AliasChoices, AliasPath, BaseModel, Field, RootModel, SecretStr, create_model
from test_refactoring import ship

import prism
from prism._json import dumps, restore_recorded


class Line(BaseModel):
    both: int = Field(0, alias="Both")
    written: int = Field(0, serialization_alias="Written")
    read: int = Field(0, validation_alias=AliasChoices("Read", "r"))


class Models(unittest.TestCase):
    def test_aliased_fields_keep_their_values(self):
        line = Line(Both=1, written=2, r=3)
        for value in (line, RootModel[dict[int, list[Line]]]({1: [line]})):
            self.assertEqual(prism.decode(type(value), json.loads(dumps(value))), value)

    def test_fields_that_cannot_be_read_back_are_refused(self):
        class Login(BaseModel):
            password: SecretStr

        class Nested(BaseModel):
            first: int = Field(0, validation_alias=AliasPath("items", 0))

        for value in (Login(password="word"), Nested(items=[1])):
            self.assertRaises(TypeError, dumps, value)

    def test_a_nested_model_can_gain_and_lose_fields(self):
        def order(**fields):
            line = create_model("Line", __config__={"extra": "forbid"}, id=(int, 1), **fields)
            return create_model("Order", lines=(list[line], ...))(lines=[{}])

        agent, old, new = MemoryAgent(), order(), order(note=(str, ""))
        self.assertEqual(agent.run(lambda: ship(old)), agent.run(lambda: ship(new)))
        self.assertEqual(restore_recorded(type(old), new.model_dump()), old)
