"""Identical calls from several tasks, and steps in thread pools."""

import asyncio
import itertools
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor, as_completed, wait
from contextvars import copy_context

from memory_agent import MemoryAgent

import prism
from prism.testing import Runner

numbers = itertools.count()


@prism.step
def draw(label="") -> int:
    return next(numbers)


async def tool(label=""):
    return await prism.step(asyncio.sleep, name=f"draw{label}", ignore=["result"])(0, next(numbers))


def submit(pool, *call):
    return pool.submit(copy_context().run, *call)


class Case(unittest.TestCase):
    def setUp(self):
        self.agent = MemoryAgent()

    def replayed(self, main):
        result, names = self.agent.run(main), set(self.agent.steps)
        self.assertEqual((self.agent.run(main), set(self.agent.steps)), (result, names))
        return result


class IdenticalCalls(Case):
    def test_tasks_in_sequence_repeat_a_call(self):
        async def turn():
            return await asyncio.create_task(tool())

        async def main():
            return {await tool(), *[await asyncio.create_task(turn()) for _ in range(2)], await tool()}

        self.assertEqual(len(self.replayed(main)), 4)

    def test_event_loops_in_sequence_repeat_a_call(self):
        self.assertEqual(len(self.replayed(lambda: {asyncio.run(tool()) for _ in range(2)})), 2)

    def test_pools_in_sequence_repeat_a_call(self):
        def turn():
            with ThreadPoolExecutor() as pool:
                return pool.submit(draw).result()

        with Runner() as runner:
            agent = runner.start(prism.agent(lambda: [len({turn(), draw(), turn()}), prism.receive().body]))
            agent.replay()
            agent.send(None)
            self.assertEqual((agent.result(), len(agent.steps)), ([3, None], 4))

    def test_racing_tasks_are_refused_even_if_one_is_far_ahead(self):
        async def late(rival):
            await rival
            await asyncio.create_task(tool())

        async def main():
            rival = asyncio.create_task(tool())
            await asyncio.create_task(late(rival))

        for _ in range(2):
            self.assertRaises(prism.UsageError, self.agent.run, main)

    def test_a_task_that_is_still_running_is_refused(self):
        async def main():
            called = asyncio.Event()

            async def background():
                await tool()
                called.set()
                await asyncio.Event().wait()

            task = asyncio.create_task(background())
            await called.wait()
            return await tool(), task

        for _ in range(2):
            self.assertRaises(prism.UsageError, self.agent.run, main)

    def test_a_replay_allows_a_recorded_repeat_although_the_earlier_task_lingers(self):
        lingers = iter([False, True])

        async def background():
            await tool()
            if next(lingers):
                await asyncio.Event().wait()

        async def main():
            task = asyncio.create_task(background())
            for label in "ab":
                await tool(label)
            return await tool(), bool(task)

        self.replayed(main)


class Pools(Case):
    def test_finished_futures_come_in_the_recorded_order(self):
        def main():
            with ThreadPoolExecutor(8) as pool:
                futures = [submit(pool, draw, number) for number in range(24)]
                if self.agent.record.fence > 1:
                    wait(futures)
                return [future.result() for future in as_completed(futures)]

        self.replayed(main)

    def test_a_thread_that_is_slow_after_its_step_keeps_its_place(self):
        def fetch(number):
            result = draw(number)
            time.sleep(0.02 * ((number + self.agent.record.fence) % 2))
            return result

        def main():
            with ThreadPoolExecutor(4) as pool:
                return [done.result() for done in as_completed([submit(pool, fetch, n) for n in range(8)])]

        self.replayed(main)

    def test_a_late_reply_keeps_its_place(self):
        recorded, post = threading.Event(), self.agent.post

        async def delayed(path, body):
            response = await post(path, body)
            if path.endswith("finish") and not recorded.is_set():
                recorded.set()
                time.sleep(0.2)
            return response

        def main():
            with ThreadPoolExecutor(2) as pool:
                futures = submit(pool, draw, "a"), submit(pool, lambda: recorded.wait() and draw("b"))
                return [future.result() for future in as_completed(futures)]

        self.agent.post = delayed
        self.replayed(main)

    def test_steps_in_a_pool_belong_to_the_turn(self):
        class Chat(prism.Actor):
            @prism.on_message
            def chat(self, text: str) -> int:
                with ThreadPoolExecutor() as pool:
                    return pool.submit(draw, text).result()

        with Runner() as runner:
            agent = runner.start(Chat)
            first = agent.call("chat", "same")
            agent.replay()
            self.assertNotEqual(agent.call("chat", "same"), first)
            self.assertEqual([turn.steps for turn in agent.turns], [["draw"]] * 2)
