"""Tests that a replay repeats a step's changes to its arguments."""

import asyncio
import contextlib
import io
import sys
import threading
import unittest
from dataclasses import dataclass, field

from memory_agent import MemoryAgent

import prism
from prism._changes import load
from prism._json import digest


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

    def test_a_step_may_suspend_while_other_tasks_wait(self):
        @prism.step
        async def add(cart):
            await asyncio.sleep(0.001)
            cart.total += 1

        async def main():
            await asyncio.create_task(add(cart := Cart()))
            return cart.total

        agent = MemoryAgent()
        self.assertEqual([agent.run(main), agent.run(main)], [1, 1])

    def assert_only_warns(self, main):
        agent = MemoryAgent()
        with contextlib.redirect_stderr(io.StringIO()) as log:
            agent.run(main)
        self.assertIn("other tasks or threads", log.getvalue())
        self.assertNotIn("$prism.changes", str(agent.steps))

    def test_another_tasks_change_is_not_recorded(self):
        async def main():
            began, changed = asyncio.Event(), asyncio.Event()

            @prism.step
            async def look(cart):
                began.set()
                await changed.wait()

            task = asyncio.create_task(look(cart := Cart()))
            await began.wait()
            cart.total += 1
            changed.set()
            await task

        self.assert_only_warns(main)

    def test_a_parallel_steps_change_is_not_recorded(self):
        @prism.step
        async def add(cart, item):
            cart.items.append(item)
            while len(cart.items) < 2:
                await asyncio.sleep(0)
            await asyncio.sleep(0)

        async def main():
            await asyncio.gather(add(cart := Cart(), 1), add(cart, 2))

        self.assert_only_warns(main)

    def test_another_threads_change_is_not_recorded(self):
        cart, barrier = Cart(), threading.Barrier(2, timeout=60)

        def change():
            barrier.wait()
            barrier.wait()
            cart.total += 1

        @prism.step
        def look(cart):
            barrier.wait()
            thread.join()

        thread = threading.Thread(target=change)
        thread.start()
        barrier.wait()
        self.assert_only_warns(lambda: look(cart))

    def test_a_replay_keeps_a_newer_value(self):
        @prism.step
        async def start(cart):
            cart.total = 1

        async def main():
            step = start(cart := Cart())
            cart.total = 2 if agent.steps else 0
            await step
            return cart.total

        agent = MemoryAgent()
        with contextlib.redirect_stderr(io.StringIO()):
            self.assertEqual([agent.run(main), agent.run(main)], [1, 2])

    def test_a_result_with_the_reserved_key_stays_data(self):
        @prism.step(name="fetch")
        def fetch(cart):
            return data

        data = {"result": 1, "$prism.changes": {"step": digest("fetch"), "edits": []}}
        agent = MemoryAgent()
        self.assertEqual([agent.run(lambda: fetch([])) for _ in range(2)], [data] * 2)
        agent.steps["fetch"].result = unwrapped = {"$prism.changes": {"edits": []}}
        self.assertEqual(agent.run(lambda: fetch([])), unwrapped)

    def test_loading_imports_no_module_and_calls_no_function(self):
        for name in ("this:s", "builtins:print"):
            self.assertRaises(LookupError, load, [name, "text"])
        self.assertNotIn("this", sys.modules)

    def test_a_change_that_cannot_be_stored_only_warns(self):
        connect = prism.step(lambda cache: cache.update(client=object()))
        with contextlib.redirect_stderr(io.StringIO()) as log:
            MemoryAgent().run(lambda: connect({}))
        self.assertIn("a change to `cache`", log.getvalue())
