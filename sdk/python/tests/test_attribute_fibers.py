"""A fiber's stash keeps the block's changes to an actor's attributes."""

# ruff: noqa: RUF012
import asyncio
import unittest
from contextlib import suppress
from itertools import product
from unittest.mock import patch

import prism
from prism.agents.session import Session
from prism.testing import Runner

PAGES = 3


@prism.step(on_crash="retry")
async def fetch(page: int) -> int:
    return page


class Crawler(prism.Actor):
    """Runs the scenario that the message names, and then waits."""

    pages: list[int] = []
    rows: list[dict[str, int]] = []
    by_site: dict[str, int] = {}
    count: int = 0

    def __init__(self) -> None:
        self.pages, self.rows, self.by_site, self.count = [], [{"n": 0}, {"n": 1}], {}, 0

    async def serve_scenario(self, scenario: str) -> list[object]:
        await getattr(self, scenario)()
        await prism.approval.aio("continue?")
        return [self.pages, self.rows, sorted(self.by_site.items()), self.count]

    @prism.on_message
    async def chat(self, scenario: str) -> list[object]:
        return await self.serve_scenario(scenario)

    @prism.method
    async def call(self, scenario: str) -> list[object]:
        return await self.serve_scenario(scenario)

    @prism.step(ignore=["self"], on_crash="retry")
    async def add(self, page: int) -> None:
        self.pages.append(await fetch(page))
        self.count += 1

    async def in_steps(self):
        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, PAGES):
                await self.add(page)
                await fiber.stash.aio(page + 1)

    async def in_the_block(self):
        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, PAGES):
                self.count += 1
                self.pages.append(await fetch(page))
                await fiber.stash.aio(page + 1)
            self.pages.append(-1)

    async def with_a_preamble(self):
        async with prism.fiber("f", 0) as fiber:
            self.count += 1
            pages = self.pages = [-1]
            for page in range(fiber.state, PAGES):
                pages.append(await fetch(page))
                await fiber.stash.aio(page + 1)

    async def with_code_after_the_read(self):
        async with prism.fiber("f", 0) as fiber:
            start = fiber.state
            self.count += 10
            self.rows.append({"n": 2})
            for page in range(start, PAGES):
                self.by_site["current"] = page
                self.pages.append(await fetch(page))
                await fiber.stash.aio(page + 1)

    async def with_a_step_before_the_loop(self, bonus=0):
        async with prism.fiber("f", 0) as fiber:
            start = fiber.state
            await prism.sleep.aio(0)
            self.count += bonus
            for page in range(start, PAGES):
                self.pages.append(await fetch(page))
                await fiber.stash.aio(page + 1)

    async def counting_after_that_step(self):
        await self.with_a_step_before_the_loop(10)

    async def counting_with_the_loops_function(self):
        async with prism.fiber("f", 0) as fiber:
            start = fiber.state
            self.count += await fetch(10)
            for page in range(start, PAGES):
                await fiber.stash.aio(await fetch(page) + 1)

    async def counting_before_and_in_the_loop(self):
        async with prism.fiber("f", 0) as fiber:
            start = fiber.state
            self.count += 1
            for page in range(start, PAGES):
                self.count += 1
                await fetch(page)
                await fiber.stash.aio(page + 1)

    async def counting_before_each_read(self):
        async with prism.fiber("f", 0) as fiber:
            while True:
                self.count += 1
                if fiber.state == PAGES:
                    break
                await fiber.stash.aio(await fetch(fiber.state) + 1)

    async def with_one_iteration(self):
        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, 1):
                self.count += 1
                await fiber.stash.aio(await fetch(page) + 1)

    async def without_the_state(self):
        async with prism.fiber("f") as fiber:
            while self.count < PAGES:
                await self.add(self.count)
                await fiber.stash.aio(None)

    async def nested(self):
        async with prism.fiber("outer", 0) as outer:
            for site in range(outer.state, 2):
                await self.in_steps()
                await outer.stash.aio(site + 1)

    async def in_a_retried_step(self):
        @prism.step(on_crash="retry", max_attempts=5, backoff={"initial": 0.01})
        async def crawl() -> None:
            async with prism.fiber("f", 0) as fiber:
                for page in range(fiber.state, PAGES):
                    self.pages.append(await fetch(page))
                    await fiber.stash.aio(page + 1)
                    assert page > 0

        await crawl()

    async def moving_an_item(self):
        mine = self.rows[1]
        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, PAGES):
                self.rows.insert(0, {"n": await fetch(page)})
                await fiber.stash.aio(page + 1)
        mine["n"] = 9

    async def adding_a_variable(self):
        mine = {"n": 5}
        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, PAGES):
                if await fetch(page) == 0:
                    self.rows.append(mine)
                await fiber.stash.aio(page + 1)
        mine["n"] = 9

    async def side_by_side(self):
        async def crawl(site):
            async with prism.fiber(site, 0) as fiber:
                for page in range(fiber.state, PAGES):
                    await fetch(page)
                    self.by_site[site] = self.by_site.get(site, 0) + 1
                    await fiber.stash.aio(page + 1)

        await asyncio.gather(crawl("a"), crawl("b"))

    async def beside_a_step(self):
        changed, stashed = asyncio.Event(), asyncio.Event()

        @prism.step(on_crash="retry")
        async def outside() -> None:
            self.by_site["outside"] = 1
            changed.set()
            await stashed.wait()

        @prism.step(on_crash="retry")
        async def inside() -> None:
            await changed.wait()
            self.count += 1

        async def crawl():
            async with prism.fiber("f", 0) as fiber:
                for page in range(fiber.state, 2):
                    await inside()
                    await fiber.stash.aio(page + 1)
            stashed.set()

        await asyncio.gather(outside(), crawl())

    async def steps_side_by_side(self):
        @prism.step(on_crash="retry")
        async def visit(site: str) -> None:
            self.by_site[site] = self.by_site.get(site, 0) + 1
            await asyncio.sleep(0.01)

        async def crawl(site, stashes):
            async with prism.fiber(site, 0) as fiber:
                for page in range(fiber.state, PAGES):
                    await visit(site)
                    if stashes:
                        await fiber.stash.aio(page + 1)

        await asyncio.gather(crawl("a", True), crawl("b", False))

    async def rebuilding_from_the_state(self):
        async with prism.fiber("f", [], hint=list[int]) as fiber:
            done = fiber.state
            self.pages.extend(done)
            for page in range(len(self.pages), PAGES):
                await fetch(page)
                self.pages.append(page)
                await fiber.stash.aio(self.pages)

    async def with_a_failed_step(self):
        @prism.step
        async def fail(page: int) -> None:
            self.count += 1
            raise prism.PermanentError("no")

        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, PAGES):
                with suppress(prism.StepFailed):
                    await fail(await fetch(page))
                await fiber.stash.aio(page + 1)

    async def through_an_alias(self):
        pages = self.pages
        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, PAGES):
                pages.append(page)
                await fiber.stash.aio(page + 1)

    async def long_loop(self):
        async with prism.fiber("f", 0) as fiber:
            for page in range(fiber.state, 60):
                self.count = page
                self.by_site[str(page % 3)] = page
                await fiber.stash.aio(page + 1)


def outcome(handler, scenario, *, crash_in=None, replay=False):
    """With `crash_in`, the process dies when it begins to fetch that page."""
    send, crashes = Session.send, [crash_in]

    async def crashing(session, name, body):
        if name == "step" and body.get("preview") == f'{{"page":{crashes[0]}}}':
            crashes[0] = None
            runner.crash_at("fetch", when="before")
        return await send(session, name, body)

    with Runner() as runner, patch.object(Session, "send", crashing):
        agent = runner.start(Crawler)
        call = agent.start_call(handler, scenario if handler == "chat" else {"scenario": scenario})
        runner.advance("1m")
        assert crashes == [None], "the process did not crash"
        if replay:
            agent.replay()
        agent.approve()
        return call.result()


class StashedEdits(unittest.TestCase):
    def assert_unaffected(self, *scenarios):
        for handler, scenario in product(("chat", "call"), scenarios):
            expected = outcome(handler, scenario)
            for page, replay in (None, True), (1, False), (2, True):
                with self.subTest((handler, scenario, page, replay)):
                    self.assertEqual(outcome(handler, scenario, crash_in=page, replay=replay), expected)

    def test_the_changes_of_dropped_steps_survive(self):
        self.assertEqual(outcome("chat", "in_steps", replay=True)[::3], [[0, 1, 2], 3])
        self.assert_unaffected("in_steps", "with_a_failed_step")

    def test_the_changes_of_skipped_code_survive(self):
        self.assert_unaffected("in_the_block", "without_the_state")

    def test_code_before_the_loop_counts_once(self):
        self.assert_unaffected("with_a_preamble", "rebuilding_from_the_state")

    def test_code_after_the_first_read_counts_once(self):
        self.assert_unaffected("with_code_after_the_read")
        self.assertEqual(outcome("call", "with_a_step_before_the_loop", crash_in=1)[0], [0, 1, 2])

    def test_a_single_iteration_is_no_one_time_code(self):
        self.assertEqual(outcome("call", "with_one_iteration", replay=True)[3], 1)

    def test_a_replay_that_would_miscount_fails(self):
        for scenario in (
            "counting_before_and_in_the_loop",
            "counting_after_that_step",
            "counting_with_the_loops_function",
            "counting_before_each_read",
        ):
            outcome("chat", scenario)
            with self.subTest(scenario), self.assertRaisesRegex(prism.StepFailed, "Crawler.count: a replay"):
                outcome("call", scenario, crash_in=1)

    def test_a_later_stash_has_the_changes_before_each_read(self):
        self.assertEqual(outcome("call", "counting_before_each_read", crash_in=2, replay=True)[3], PAGES + 1)

    @patch("prism.agents.attribute_heads.mark", lambda *_: None)
    def test_a_crash_before_the_marker_fails_only_an_ambiguous_replay(self):
        self.assert_unaffected("in_steps")
        for scenario in "with_code_after_the_read", "counting_before_each_read":
            with self.subTest(scenario), self.assertRaisesRegex(prism.StepFailed, "cannot tell whether"):
                outcome("call", scenario, crash_in=1)

    @patch("prism.agents.attribute_heads.mark", lambda *_: None)
    def test_a_crash_before_the_marker_fails_a_replay_that_counts_after_a_setup_step(self):
        for scenario, page in product(
            ("counting_after_that_step", "counting_with_the_loops_function"), (1, 2)
        ):
            with self.subTest((scenario, page)), self.assertRaisesRegex(prism.StepFailed, "count: a replay"):
                outcome("call", scenario, crash_in=page)

    @patch("prism.agents.attribute_heads.mark", lambda *_: None)
    def test_a_crash_before_the_marker_spares_a_setup_step_without_changes(self):
        for page in 1, 2:
            self.assertEqual(outcome("call", "with_a_step_before_the_loop", crash_in=page)[0], [0, 1, 2])

    def test_a_fiber_may_be_inside_a_fiber_or_a_step(self):
        self.assert_unaffected("nested", "in_a_retried_step")

    def test_a_moved_or_added_item_keeps_its_identity(self):
        self.assert_unaffected("moving_an_item", "adding_a_variable")

    def test_parallel_fibers_keep_their_own_changes(self):
        self.assert_unaffected("side_by_side")

    def test_a_result_may_carry_the_changes_of_another_fiber(self):
        for scenario in "beside_a_step", "steps_side_by_side":
            self.assertEqual(outcome("chat", scenario, replay=True), outcome("chat", scenario))

    def test_a_change_through_an_alias_fails_the_replay(self):
        with self.assertRaisesRegex(prism.StepFailed, "cannot save Crawler.pages"):
            outcome("call", "through_an_alias", replay=True)

    @patch("prism.agents.attribute_fibers._RECORD_BYTES_MAX", 2000)
    def test_overwriting_an_entry_needs_constant_space(self):
        self.assertEqual(outcome("chat", "long_loop", replay=True), outcome("chat", "long_loop"))

    @patch("prism.agents.attribute_fibers._RECORD_BYTES_MAX", 200)
    def test_changes_beyond_the_limit_fail_a_method_only_in_a_replay(self):
        outcome("call", "in_steps")
        for handler, replay in ("chat", False), ("call", True):
            with self.assertRaisesRegex(prism.StepFailed, "the changes in a fiber exceed"):
                outcome(handler, "in_steps", replay=replay)
