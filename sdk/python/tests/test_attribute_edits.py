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
