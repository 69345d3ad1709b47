"""Tests that stored values come back as they went in."""

# needs: frameworks

import json
import subprocess
import sys
import unittest
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from enum import Enum
from ipaddress import IPv4Address
from pathlib import Path
from typing import Any, Generic, Literal, NamedTuple, Optional, TypedDict, TypeVar, Union

from choices import Choice, Delete, Keep
from pydantic import BaseModel, Field, RootModel, SecretStr, field_serializer, field_validator

import prism
from prism._json import dumps, restore, store

T = TypeVar("T")


@dataclass(frozen=True)
class Archive(Keep):
    days: int


@dataclass
class Box(Generic[T]):
    items: list[T]


class Pair(NamedTuple):
    first: Choice
    second: Optional[Choice]


class Row(TypedDict):
    choice: Choice


class Mode(str, Enum):
    FAST = "fast"


class Yes(BaseModel, extra="forbid"):
    why: str


class No(BaseModel, extra="forbid"):
    why: str


class Ballot(BaseModel, strict=True):
    votes: Optional[list[Union[Yes, No]]] = Field(alias="Votes")
    when: Union[str, date]
    raw: bytes = b"raw"
    choice: Choice = Delete("x")


class Price(BaseModel):
    amount: float
    cache: int = Field(0, exclude=True)
    extra: Any = None

    @field_serializer("amount")
    def rounded(self, amount):
        return round(amount, 2)


class Doubled(BaseModel):
    n: int

    @field_validator("n")
    def double(cls, n):
        return 2 * n


@dataclass
class Growing:
    items: list = field(default_factory=list)

    def __post_init__(self):
        self.items.append(1)


def round_trip(hint, value):
    return restore(hint, json.loads(json.dumps(store(hint, value), sort_keys=True)))


class RoundTrips(unittest.TestCase):
    def survive(self, *cases):
        for hint, value in cases:
            with self.subTest(hint=hint):
                self.assertEqual(repr(round_trip(hint, value)), repr(value))

    def test_a_union_keeps_its_member_at_any_depth(self):
        keep, delete, day = Keep("x"), Delete("x"), date(2030, 1, 2)
        self.survive(
            (Choice, delete),
            (dict[int, Sequence[Choice]], {1: [keep, delete]}),
            (Union[list[Keep], list[Delete]], [delete]),
            (Union[str, list[Choice]], [delete]),
            (frozenset[Choice], frozenset([delete])),
            (Box[Choice], Box([delete])),
            (Pair, Pair(keep, delete)),
            (Row, {"choice": delete}),
            (Union[dict, Keep], keep),
            (Union[Keep, dict[str, str]], {"path": "x"}),
            (Union[Keep, dict[str, str]], {"$prism.type": "Keep", "path": "x"}),
            (list[Union[str, bytes, Path, Mode]], ["fast", b"a", Path("a"), Mode.FAST]),
            (Union[Path, Literal["a"]], "a"),
            (Union[datetime, date], day),
            (Union[list[int], tuple[int, ...]], (1,)),
            (Union[Yes, No], No(why="x")),
            (list[Ballot], [Ballot(Votes=[Yes(why="x"), No(why="x")], when=day)]),
            (RootModel[Union[Yes, No]], RootModel[Union[Yes, No]](No(why="x"))),
        )

    def test_a_subclass_keeps_its_class(self):
        self.survive((Keep, Archive("x", 1)), (list[Choice], [Archive("x", 1)]))

    def test_reordering_a_union_keeps_recorded_values(self):
        self.assertEqual(restore(Union[Delete, Keep], store(Choice, Keep("x"))), Keep("x"))

    def test_a_removed_member_is_named(self):
        self.assertRaisesRegex(TypeError, "got Delete", restore, Keep, store(Choice, Delete("x")))

    def test_a_hint_allows_more_types(self):
        self.survive(
            (list[timedelta], [timedelta(days=400, microseconds=1), timedelta(seconds=-1.5)]),
            (dict[date, IPv4Address], {date(2030, 1, 2): IPv4Address("127.0.0.1")}),
            (deque[Choice], deque([Delete("x")])),
        )

    def test_unambiguous_values_keep_their_released_json(self):
        for hint, value in [
            (Optional[Keep], Keep("x")),
            (Union[Keep, Growing, Yes], Yes(why="x")),
            (list[Union[int, str, None]], [1, "1", None]),
            (dict[int, tuple[bytes, set[int]]], {1: (b"\xff", {2, 10})}),
        ]:
            self.assertEqual(dumps(store(hint, value)), dumps(value))

    def test_an_untagged_value_takes_the_first_member(self):
        self.assertEqual(restore(Choice, {"path": "x"}), Keep("x"))

    def test_conversions_that_the_program_asked_for_stay(self):
        for hint, value, expected in [
            (Any, Keep("x"), {"path": "x"}),
            (dict[str, Any], {"a": (1, {2: 3})}, {"a": [1, {"2": 3}]}),
            (Optional[list[float]], (1,), [1.0]),
            (list[str], [Mode.FAST, Path("a")], ["fast", "a"]),
            (set[int], [1, 1], {1}),
            (Keep, {"path": "x"}, Keep("x")),
            (Price, Price(amount=1.234, cache=1, extra=(1,)), Price(amount=1.23, extra=[1])),
        ]:
            with self.subTest(hint=hint):
                self.assertEqual(repr(round_trip(hint, value)), repr(expected))

    def test_a_value_that_would_change_is_refused_with_the_cause(self):
        for hint, value, cause in [
            (list[int], ["1"], "expected int"),
            (list[Doubled], [Doubled(n=1)], r"value\[0\].n would change"),
            (Growing, Growing(), "value.items would come back with 2"),
            (dict[Union[int, str], int], {1: 1}, "key of .* str instead of int"),
            (list, [timedelta(1)], r"value\[0\] needs a type hint"),
            (list[Optional[float]], [float("nan")], "Out of range"),
            (SecretStr, SecretStr("word"), "asterisks"),
        ]:
            with self.subTest(hint=hint):
                self.assertRaisesRegex(TypeError, cause, store, hint, value)

    def test_tags_need_no_pydantic(self):
        program = (
            "from prism._json import *; from typing import Union; from datetime import timedelta as t;"
            "assert restore(Union[str, t], store(Union[str, t], t(1))) == t(1)"
        )
        subprocess.run([sys.executable, "-BSc", program], cwd=Path(prism.__file__).parents[1], check=True)
