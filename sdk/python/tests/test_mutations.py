"""Tests that a replay repeats a step's changes to its arguments."""

import asyncio
import contextlib
import io
import unittest
from dataclasses import dataclass, field

from memory_agent import MemoryAgent

import prism


@dataclass
class Cart:
    items: list = field(default_factory=list)
    total: int = 0


class Mutations(unittest.TestCase):
    def test_nested_changes_keep_their_types(self):
        @prism.step
        def change(state) -> str:
            state["carts"][0].items.pop(0)
            state["carts"].append(Cart(total=2))
            state["seen"] ^= {1, 2}
            del state["old"]
            return "done"

        def main():
            state = {"carts": [Cart(["a", "b"])], "seen": {1}, "old": 0}
            return change(state), state

        agent, expected = MemoryAgent(), ("done", {"carts": [Cart(["b"]), Cart(total=2)], "seen": {2}})
        self.assertEqual([agent.run(main), agent.run(main)], [expected] * 2)

    def test_parallel_steps_share_an_object(self):
        @prism.step
        async def add(cart, item):
            await asyncio.sleep(0.001)
            cart.items.append(item)
            cart.total += item

        async def main():
            cart = Cart()
            await asyncio.gather(*[add(cart, item) for item in range(5)])
            return cart

        for agent in map(MemoryAgent, range(5)):
            self.assertEqual(agent.run(main), agent.run(main))

    def test_a_change_that_cannot_be_stored_only_warns(self):
        connect = prism.step(lambda cache: cache.update(client=object()))
        with contextlib.redirect_stderr(io.StringIO()) as log:
            MemoryAgent().run(lambda: connect({}))
        self.assertIn("a change to `cache`", log.getvalue())
