"""A replay keeps the changes that steps have made to an actor's attributes."""

# ruff: noqa: RUF012
import asyncio
import unittest
from contextlib import suppress

import prism
from prism.testing import Runner


class Shop(prism.Actor):
    cart: list[str] = []
    log: list[str] = []
    count: int = 0

    @prism.step(ignore=["self"])
    async def add(self, item: str) -> None:
        await asyncio.sleep(0)
        self.cart.append(item)
        self.count += 1
        if item == "sold-out":
            raise prism.PermanentError(item)

    @prism.step(ignore=["self"])
    async def replace(self, cart: list[str]) -> None:
        self.cart.clear()
        await self.add("nested")
        cart.append("argument")

    async def buy(self, item: str) -> None:
        with suppress(prism.StepFailed):
            await self.add(item)
        self.log.append(item)

    @prism.on_message
    async def chat(self, text: str) -> list[object]:
        cart = self.cart

        @prism.step
        async def hidden() -> None:
            cart.append("hidden")

        if text == "hidden":
            await hidden()
        elif text == "replace":
            await self.replace(self.log)
        else:
            await asyncio.gather(*map(self.buy, text.split()))
        await prism.approval.aio("pay?")
        return [sorted(self.cart), sorted(self.log), self.count]


class Board(prism.Actor):
    tasks: list[dict[str, int]] = []

    @prism.step(ignore=["self"])
    def edit(self, how: str) -> None:
        if how == "insert":
            self.tasks.insert(0, {"n": 2})
        elif how == "filter":
            self.tasks = self.tasks[1:]
        elif how == "vars":
            vars(self)["total"] = 7
        else:
            self._alias.append({})

    @prism.on_message
    def chat(self, how: str) -> list[int]:
        self.tasks = self._alias = [{"n": n} for n in range(250 if how == "alias" else 2)]
        mine = self.tasks[1]
        if how == "stash":
            with prism.fiber("f", 0) as fiber:
                self.edit("insert")
                fiber.stash(1)
        self.edit(how)
        mine["n"] = 9
        prism.sleep(1)
        return [task["n"] for task in self.tasks]


class ReferencesTest(unittest.TestCase):
    def replayed(self, how):
        with Runner() as runner:
            agent = runner.start(Board)
            call = agent.start_call("chat", how)
            agent.replay()
            runner.advance("1m")
            return call.result()

    def test_a_moved_item_keeps_its_identity(self):
        self.assertEqual((self.replayed("insert"), self.replayed("filter")), ([2, 0, 9], [9]))

    def test_a_change_that_bypasses_the_actor_fails_the_replay(self):
        for how in "alias", "vars":
            with self.subTest(how), self.assertRaisesRegex(prism.StepFailed, "cannot save Board"):
                self.replayed(how)

    def test_a_stash_that_would_drop_a_change_is_refused(self):
        with self.assertRaisesRegex(prism.StepFailed, "a stash would drop"):
            self.replayed("stash")


class AttributeEditsTest(unittest.TestCase):
    def replayed(self, *texts):
        with Runner() as runner:
            agent = runner.start(Shop)
            for text in texts:
                call = agent.start_call("chat", text)
                agent.replay()
                agent.approve()
            return call.result()

    def test_a_step_changes_attributes(self):
        self.assertEqual(self.replayed("tea", "jam"), [["jam", "tea"], ["jam", "tea"], 2])

    def test_parallel_steps_and_the_turn_change_attributes(self):
        self.assertEqual(self.replayed("a b c"), [["a", "b", "c"], ["a", "b", "c"], 3])

    def test_nested_steps_and_arguments_change_an_attribute_once(self):
        self.assertEqual(self.replayed("a b c", "replace"), [["nested"], ["a", "argument", "b", "c"], 4])

    def test_a_change_by_a_failed_step_is_kept(self):
        self.assertEqual(self.replayed("sold-out"), [["sold-out"], ["sold-out"], 1])

    def test_a_change_that_a_replay_loses_fails_the_turn(self):
        with self.assertRaisesRegex(prism.StepFailed, "cannot save Shop.cart"):
            self.replayed("hidden")
