"""Tests that ordinary asyncio takes the same decisions in a replay."""

import asyncio
import io
import random
import sys
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor, as_completed
from contextlib import redirect_stderr, suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from unittest.mock import patch

from memory_agent import MemoryAgent

import prism
from prism.agents.previews import preview

effects = []
needs_task_groups = unittest.skipIf(sys.version_info < (3, 11), "needs Python 3.11")


@prism.step
async def work(label):
    effects.append(label)
    await asyncio.sleep(random.random() / 200)
    return label


@prism.step
async def hang(label=""):
    try:
        await asyncio.Event().wait()
    finally:
        await asyncio.sleep(random.random() / 200)


@prism.step(retry_on=())
async def broken():
    raise FileNotFoundError("notes.txt")


async def times_out(awaitable, seconds):
    with suppress(asyncio.TimeoutError):
        await asyncio.wait_for(awaitable, seconds)
        return False
    return True


class Case(unittest.TestCase):
    def setUp(self):
        self.agent, self.stderr = MemoryAgent(), io.StringIO()
        redirect = redirect_stderr(self.stderr)
        redirect.__enter__()
        self.addCleanup(redirect.__exit__, None, None, None)

    def replayed(self, main):
        result, names = self.agent.run(main), set(self.agent.steps)
        effects.clear()
        for _ in range(2):
            self.assertEqual(self.agent.run(main), result)
        self.assertEqual((effects, set(self.agent.steps)), ([], names))
        return result


class Order(Case):
    def test_a_stashed_fiber_loses_its_race_again(self):
        async def crawl(rival):
            async with prism.fiber("pages", 0) as pages:
                if not pages.state:
                    await rival
                    await pages.stash.aio(1)
            return "pages"

        async def main():
            rival = asyncio.create_task(work("rival"))
            return [await task for task in asyncio.as_completed([crawl(rival), rival])]

        self.assertEqual(self.replayed(main), ["rival", "pages"])

    def test_as_completed_with_a_semaphore(self):
        async def main():
            slots = asyncio.Semaphore(4)

            async def limited(number):
                async with slots:
                    return await work(number)

            return [await done for done in asyncio.as_completed([limited(n) for n in range(16)])]

        self.replayed(main)

    def test_as_completed_over_finished_tasks(self):
        async def main():
            tasks = {asyncio.create_task(work(n)) for n in range(16)}
            await asyncio.wait(tasks)
            return [await done for done in asyncio.as_completed(tasks)]

        self.replayed(main)

    def test_workers_take_the_same_items_from_a_queue(self):
        async def main():
            queue, log = asyncio.Queue(), []

            async def worker(name):
                while not queue.empty():
                    log.append(await work([name, queue.get_nowait()]))
                    await asyncio.sleep(random.random() / 200 + 0.001)

            for number in range(12):
                queue.put_nowait(number)
            await asyncio.gather(*map(worker, "abcd"))
            return log

        self.replayed(main)

    def test_close_races_keep_their_winners(self):
        async def main():
            winners = []
            for turn in range(8):
                racers = work([turn, 0]), work([turn, 1]), asyncio.sleep(0.006)
                tasks = list(map(asyncio.create_task, racers))
                done, pending = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
                winners += [task.result() for task in done]
                for task in pending:
                    task.cancel()
            return winners

        self.replayed(main)

    def test_started_actions_keep_their_order(self):
        async def main():
            log = []

            async def branch(number):
                pending = await prism.sleep.start.aio(number / 1000)
                log.append(await work(number))
                await pending.result.aio()
                log.append(-number)

            await asyncio.gather(*map(branch, range(6)))
            return log

        self.replayed(main)

    def test_a_spinning_task_does_not_starve_steps(self):
        async def main():
            task = asyncio.create_task(work(1))
            while not task.done():
                await asyncio.sleep(0)

        self.replayed(main)

    @patch("prism.agents.thread_order._HEAD_START_SECONDS", 0.2)
    def test_threads_complete_in_the_recorded_order(self):
        seen = threading.Event()
        step = prism.step(lambda label: (label == "fast" or seen.wait()) and label)

        def main():
            with ThreadPoolExecutor() as pool:
                futures = [pool.submit(copy_context().run, step, label) for label in ("slow", "fast")]
                return [seen.set() or future.result() for future in as_completed(futures)]

        self.assertEqual(self.replayed(main), ["fast", "slow"])


class Timers(Case):
    def test_a_timeout_that_does_not_fire_is_not_recorded(self):
        async def main():
            return await times_out(work(1), 3600)

        self.assertEqual((self.replayed(main), self.agent.states("timer")), (False, []))

    def test_a_slow_replay_fires_no_new_timeout(self):
        limits = iter([3600, 0.0001, 0.0001])

        async def main():
            return await times_out(work(1), next(limits))

        self.assertFalse(self.replayed(main))

    def test_prism_keeps_the_time_of_an_idle_agent(self):
        async def main():
            return await times_out(prism.receive.aio(), 3600)

        self.agent.skips_time = True
        self.assertEqual((self.replayed(main), self.agent.states("receive")), (True, ["CANCELLED"]))

    def test_wait_with_a_timeout_sees_the_same_tasks(self):
        async def main():
            done, pending = await asyncio.wait(
                [asyncio.create_task(work(n)) for n in range(8)], timeout=0.008
            )
            await asyncio.gather(*pending)
            return [task.result() for task in done]

        self.replayed(main)

    @needs_task_groups
    def test_a_timeout_stops_a_task_group_in_the_same_order(self):
        async def main():
            log = []
            with suppress(TimeoutError):
                async with asyncio.timeout(0.02), asyncio.TaskGroup() as group:
                    for number in range(6):
                        group.create_task(hang(number)).add_done_callback(lambda _, n=number: log.append(n))
            return log

        self.assertEqual(self.replayed(main), list(range(6)))

    def test_a_sequential_sleep_is_neither_recorded_nor_repeated(self):
        delays = iter([0.001, 3600, 3600])

        async def main():
            await work(1)
            await asyncio.sleep(next(delays))
            await work(2)

        self.replayed(main)
        self.assertEqual(self.agent.states("timer"), [])

    def timers_of_a_heartbeat(self, file):
        module = {"asyncio": asyncio, "__name__": "pool"}
        source = "async def beat():\n for _ in range(30): await asyncio.create_task(asyncio.sleep(0.001))"
        exec(compile(source, file, "exec"), module)

        async def main():
            await asyncio.gather(module["beat"](), work(1))

        self.replayed(main)
        return len(self.agent.states("timer"))

    def test_timers_of_libraries_are_not_recorded(self):
        self.assertEqual(self.timers_of_a_heartbeat("/venv/site-packages/pool.py"), 0)

    def test_a_heartbeat_does_not_fill_the_journal(self):
        self.assertEqual(self.timers_of_a_heartbeat("/app/pool.py"), 20)


class Cancellation(Case):
    def test_a_cancellation_is_recorded_before_the_next_step(self):
        async def main():
            task = asyncio.create_task(asyncio.wait_for(hang(), 3600))
            await work(1)
            task.cancel()
            await work(2)

        self.agent.run(main)
        calls = [call for call, _ in self.agent.calls]
        self.assertEqual(calls[-4:], ["cancel_steps", "step", "finish", "complete"])

    @needs_task_groups
    def test_a_failing_program_cancels_nothing_for_good(self):
        async def main():
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(hang())
                    group.create_task(broken())
            finally:
                await work("tidy")

        with suppress(Exception):
            self.agent.run(main)
        self.assertEqual((self.agent.states("hang"), self.agent.calls[-1][0]), (["RETRYING"], "fail"))

    @patch("prism.agents.dispatcher._CANCEL_SECONDS", 0.01)
    def test_a_replay_that_does_not_cancel_again_gets_an_error(self):
        limits = iter([0.001, None])

        async def main():
            await times_out(hang(), next(limits))

        self.agent.run(main)
        self.assertRaises(prism.StepCancelled, self.agent.run, main)
        self.assertIn("an earlier run cancelled step hang", self.stderr.getvalue())

    def test_only_an_unused_action_can_be_cancelled(self):
        def main():
            loser = prism.receive.start()
            winner = prism.first(loser, prism.sleep.start(0))
            self.assertEqual((winner.cancel(), loser.cancel()), (False, True))
            self.assertRaises(prism.StepCancelled, loser.result)

        self.replayed(main)

    def test_a_receive_behind_a_forgotten_one_is_refused(self):
        async def main():
            await times_out(prism.receive.start().result.aio(), 0.001)
            await prism.receive.aio()

        self.assertRaises(prism.UsageError, self.agent.run, main)

    def test_cancelling_a_fiber_stops_its_steps(self):
        async def main():
            with prism.fiber("turn") as turn:
                task = asyncio.create_task(hang())
            await work(1)
            await turn.cancel.aio()
            with self.assertRaises(prism.StepCancelled):
                await task

        self.replayed(main)

    def test_a_stash_cancels_only_unreachable_receives(self):
        def main():
            with prism.fiber("turns") as turns:
                kept = prism.receive.start("kept")
                prism.first(kept, prism.receive.start(), prism.sleep.start(0))
                turns.stash(1)

        self.agent.run(main)
        [cancelled] = dict(self.agent.calls)["cancel_steps"]["steps"]
        self.assertEqual((self.agent.states("receive"), cancelled in self.agent.steps), (["WAITING"], False))


class Options(Case):
    def test_a_failure_names_its_exception(self):
        async def main():
            try:
                await broken()
            except prism.StepFailed as error:
                return error.type

        self.assertEqual(self.replayed(main), "FileNotFoundError")

    def test_a_timeout_stops_async_code(self):
        step = prism.step(hang.__wrapped__, timeout="5ms", on_exhausted="raise")
        self.assertRaises(prism.StepTimeout, self.agent.run, step)

    def test_an_older_cluster_refuses_new_options(self):
        self.agent.features = []
        self.assertRaises(prism.UsageError, self.agent.run, prism.step(lambda: 1, timeout=1))

    def request(self):
        def main():
            with prism.fiber("outer", skippable=True), prism.fiber("inner"):
                prism.step(lambda to, key: 1, ignore=["key"])("Zoë", "hunter2")

        self.agent.run(main)
        return self.agent.calls[1][1]

    def test_an_older_cluster_gets_no_new_fields(self):
        self.agent.features = []
        self.assertEqual(set(self.request()), {"name", "input", "stash", "cleanup", "token"})

    def test_inner_fibers_are_skippable_too(self):
        self.assertTrue(self.request()["skippable"])

    def test_a_preview_omits_ignored_arguments(self):
        self.assertEqual(self.request()["preview"], '{"to":"Zoë"}')

    def test_a_preview_omits_secrets(self):
        class Secret(str):
            get_secret_value = str.__str__

        @dataclass
        class Login:
            code: str
            hidden: str = field(repr=False)

        self.assertEqual(preview({"as": [Login(Secret("a"), "b")]}), '{"as":[{"code":"***"}]}')

    def test_a_preview_reads_only_the_start(self):
        self.assertLessEqual(len(preview({"rows": [["x" * 10**6] * 10**4] * 10**4})), 16384)
