"""Tests the cleanup of parallel tasks in a cancelled agent."""

import asyncio
import sys
import unittest

from memory_agent import MemoryAgent

import prism


class CancelledAgent(MemoryAgent):
    """Reports the cancellation to each `receive`, except one for the subject `late`."""

    def serve(self, call, request):
        if "receive" in request and request["receive"]["subject"] != "late":
            raise prism.ApiError("cancelled", "by request")
        return super().serve(call, request)


@prism.step
async def undo(item, seconds):
    await asyncio.sleep(seconds)


async def book(item, seconds):
    try:
        await prism.receive.aio(item)
    except prism.Cancelled:
        for _ in range(2):
            with prism.cleanup():
                await asyncio.gather(undo(item, seconds))
        raise


class Cleanups(unittest.TestCase):
    def undone(self, main):
        agent = CancelledAgent()
        self.assertRaises(prism.Cancelled, agent.run, main)
        return agent.states("undo").count("COMPLETED")

    def test_all_branches_of_gather_clean_up(self):
        async def main():
            await asyncio.gather(book("a", 0), book("b", 0.05), book("late", 0), asyncio.Event().wait())

        self.assertEqual(self.undone(main), 6)

    @unittest.skipIf(sys.version_info < (3, 11), "needs TaskGroup")
    def test_a_task_group_and_its_body_clean_up(self):
        async def main():
            async with asyncio.TaskGroup() as group:
                for item, seconds in ("a", 0), ("b", 0.05), ("late", 0):
                    group.create_task(book(item, seconds))
                await book("body", 0.05)

        self.assertEqual(self.undone(main), 8)

    def test_a_timeout_inside_a_cleanup_applies(self):
        async def main():
            try:
                await prism.receive.aio()
            finally:
                with prism.cleanup(), self.assertRaises(asyncio.TimeoutError):
                    await asyncio.wait_for(undo("a", 30), 0.01)

        self.assertEqual(self.undone(main), 0)

    def test_identical_parallel_calls_are_refused(self):
        async def branch():
            with prism.cleanup():
                await undo("a", 0)

        async def main():
            with self.assertRaisesRegex(prism.UsageError, "undo"):
                await asyncio.gather(branch(), branch())

        MemoryAgent().run(main)
