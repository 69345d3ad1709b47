"""The codec's fast paths give the results of the codec."""

import json
import unittest
from dataclasses import dataclass, field
from datetime import date
from typing import Any, Literal, Optional, Union

from choices import Choice, Delete, Keep

from prism._columns import decode_copy, plain_copy
from prism._json import restore, store


@dataclass
class Line:
    text: str
    weight: float = 0
    day: Optional[date] = None
    notes: list[Any] = field(default_factory=list)


@dataclass
class Urgent(Line):
    level: int = 0


@dataclass
class Question:
    text: Union[str, list[str]]
    kind: Literal["question"] = "question"


@dataclass
class Answer:
    text: Union[str, list[str]]
    kind: Literal["answer"] = "answer"


CASES = [
    (
        list[Union[Question, Answer, Line, None]],
        [Answer("a"), Line("b"), None, Question(["c"]), Answer(["d"])],
    ),
    (list[Union[Question, Answer]], [Answer("a"), Answer("b")]),
    (list[str], ["a", "é"]),
    (list[float], [1, 2.5]),
    (list[Union[int, str, None]], [1, "1", None]),
    (list[Literal["a", "b"]], ["b"]),
    (list[Optional[dict[str, int]]], [None, {"b": 1, "a": 2}, {}]),
    (list[dict[str, list[list[int]]]], [{"a": [[1], []], "b": []}, {"c": [[2, 3]]}]),
    (dict[int, str], {1: "a"}),
    (Any, [1, True, 1.0, {"a": [None, {"$prism.type": ["x"]}]}, [[], "b"], (1, {2: 3})]),
    (list[Line], [Line("a", 1, date(2020, 1, 2), [{"b": [1]}]), Line("c")]),
    (list[Optional[Line]], [Line("a"), None, Urgent("b", level=2)]),
    (list[Choice], [Keep("a"), Delete("a")]),
    (list[tuple[int, set[str]]], [(1, {"a"})]),
]


def containers(value):
    parts = vars(value) if hasattr(value, "__dict__") else value
    if isinstance(parts, (list, dict)):
        yield id(parts)
        for part in parts.values() if isinstance(parts, dict) else parts:
            yield from containers(part)


class Columns(unittest.TestCase):
    def test_a_decoded_copy_equals_the_codecs_result_and_shares_nothing(self):
        for hint, value in CASES:
            stored = store(hint, value)
            decoded = decode_copy(hint, stored)
            self.assertEqual(repr(decoded), repr(restore(hint, stored)))
            self.assertFalse(set(containers(decoded)) & set(containers(stored)), hint)

    def test_a_plain_copy_equals_the_stored_form(self):
        for hint, value in CASES:
            for plain in plain_copy(hint, value):
                self.assertEqual(json.dumps(plain), json.dumps(store(hint, value)))

    def test_a_value_that_does_not_fit_is_left_to_the_codec(self):
        for hint, value in (list[int], [True]), (list[float], [float("nan")]), (Any, [[], float("inf")]):
            self.assertEqual(plain_copy(hint, value), [])
        self.assertRaises(TypeError, decode_copy, list[dict[str, str]], [{"a": 1}])
