"""Tests of timers and cancellations that the journal does not hold."""

import asyncio
from contextvars import Context
from unittest.mock import patch

from test_replay import Case, broken, hang, work

import prism

library = {"asyncio": asyncio, "__name__": "library"}
SOURCE = """
async def limit(awaitable): return await asyncio.wait_for(awaitable, 3600)
def spawn(coroutine): return asyncio.create_task(coroutine)
"""
exec(compile(SOURCE, "/venv/site-packages/library.py", "exec"), library)


class IdleStops(Case):
    def stays_awake(self, start, seconds=10):
        async def main():
            task = asyncio.ensure_future(start())
            awake = await asyncio.to_thread(self.agent.kept_awake.wait, seconds)
            task.cancel()
            return awake

        return self.agent.run(main)

    def test_a_timeout_of_a_library_keeps_the_process(self):
        self.assertTrue(self.stays_awake(lambda: library["spawn"](library["limit"](prism.receive.aio()))))

    def test_a_background_task_of_a_library_does_not_keep_the_process(self):
        def start():
            return asyncio.gather(library["spawn"](asyncio.sleep(3600)), prism.receive.aio())

        self.assertFalse(self.stays_awake(start, 0.2))

    def test_a_timer_from_before_the_first_call_keeps_the_process(self):
        def start():
            Context().run(asyncio.get_running_loop().call_later, 3600, print)
            return prism.receive.aio()

        self.assertTrue(self.stays_awake(start))

    @patch("prism.agents.timers._CHAIN_MAX", 0)
    def test_a_long_countdown_keeps_the_process(self):
        self.assertTrue(self.stays_awake(lambda: asyncio.gather(asyncio.sleep(4), prism.receive.aio())))

    def test_a_recorded_timeout_around_other_work_keeps_the_process(self):
        async def download():
            await prism.sleep.aio(0)
            await asyncio.Event().wait()

        self.assertTrue(self.stays_awake(lambda: asyncio.wait_for(download(), 3600)))


class Countdowns(Case):
    @patch("prism.agents.timers._CHAIN_MAX", 0)
    def test_a_long_countdown_wins_its_race_again(self):
        async def main():
            async def count_down():
                await asyncio.sleep(0.05)
                result = await work("countdown")
                if not (rival := self.agent.steps["rival"]).has_outcome:
                    self.agent.record.conclude(rival, {"result": None})
                return result

            racers = count_down(), prism.sleep.options(name="rival").aio(3600)
            return [await racer for racer in asyncio.as_completed(racers)]

        self.assertEqual(self.replayed(main), ["countdown", None])


class Handlers(Case):
    def states_during_a_handler(self, label, start, first=lambda: asyncio.sleep(0)):
        @prism.step
        async def roll_back():
            await first()
            return self.agent.states(label)

        async def main():
            task = asyncio.create_task(start())
            try:
                await broken()
            except prism.StepFailed:
                task.cancel()
                return await roll_back()

        return self.agent.run(main)

    def test_a_cancelled_command_stops_first(self):
        states = self.states_during_a_handler("command", lambda: prism.command.aio(["deploy"]))
        self.assertEqual(states, ["CANCELLED"])

    def test_a_cancelled_writer_ends_first(self):
        writer = prism.step(hang.__wrapped__, writes=True)
        self.assertEqual(self.states_during_a_handler("hang", writer), ["CANCELLED"])

    def test_a_cancelled_receive_makes_way_for_one_inside_the_step(self):
        states = self.states_during_a_handler("receive", prism.receive.aio, prism.receive.start.aio)
        self.assertEqual(states, ["CANCELLED", "WAITING"])
