"""The mutable class defaults of an actor without `on_message`."""

# ruff: noqa: RUF012
import contextlib
import io
import re
import unittest
from collections import Counter, defaultdict
from typing import ClassVar

import prism
from prism.testing import Runner


class ClassDefaults(unittest.TestCase):
    def setUp(self):
        self.runner = Runner().__enter__()
        self.addCleanup(self.runner.__exit__, None, None, None)

    def test_a_change_in_place_is_saved_for_its_own_actor(self):
        class Basket(prism.Actor):
            items: list = []
            seen: set[str] = set()

            @prism.method
            def add(self, item: str) -> list:
                self.items.append(item)
                self.seen.add(item)
                return [self.items, len(self.seen)]

        agent, other = self.runner.start(Basket), self.runner.start(Basket, name="other")
        agent.call("add", {"item": "a"})
        self.assertEqual((Basket.items, Basket.seen), ([], set()))
        agent.replay()
        self.assertEqual(agent.call("add", {"item": "b"}), [["a", "b"], 2])
        self.assertEqual(other.call("add", {"item": "c"}), [["c"], 1])

    def test_a_cache_that_saving_would_alter_keeps_working(self):
        for empty, key, value in [
            ({}, 1, "a"),
            ({}, "a", (1, 2)),
            ({}, "a", Counter("a")),
            ({}, "a", re.compile("a")),
            (defaultdict(list), "a", []),
        ]:
            with self.subTest(empty=empty, key=key, value=value):
                self.check_cache(empty, key, value)

    def check_cache(self, empty, key, value):
        expected = empty.copy()
        expected[key] = value

        class Cached(prism.Actor):
            cache = empty

            @prism.method
            def look_up(self) -> str:
                self.cache.setdefault(key, value)
                return repr(self.cache)

        with Runner() as runner, contextlib.redirect_stderr(io.StringIO()) as log:
            agent = runner.start(Cached)
            self.assertEqual([agent.call("look_up") for _ in range(3)], [repr(expected)] * 3)
        self.assertEqual(log.getvalue().count("Cached.cache is not saved"), 1)

    def test_an_assignment_is_saved_in_its_json_form(self):
        class Pairs(prism.Actor):
            pairs = []

            @prism.method
            def add(self) -> str:
                before = repr(self.pairs)
                self.pairs += [(1, 2)]
                return before

        agent = self.runner.start(Pairs)
        agent.call("add")
        agent.replay()
        self.assertEqual(agent.call("add"), "[[1, 2]]")

    def test_a_class_variable_stays_shared(self):
        class Registry(prism.Actor):
            names: ClassVar[list[str]] = []

            @prism.method
            def add(self) -> None:
                self.names.append("a")

        self.runner.start(Registry).call("add")
        self.assertEqual(Registry.names, ["a"])

    def test_a_hint_that_only_a_type_checker_resolves_does_not_matter(self):
        class Typed(prism.Actor):
            _client: "Missing"  # noqa: F821
            items: list = []

            @prism.method
            def add(self) -> int:
                self.items.append(1)
                return len(self.items)

        agent = self.runner.start(Typed)
        agent.call("add")
        agent.replay()
        self.assertEqual((agent.call("add"), Typed.items), (2, []))
