"""Tests `prism.testing`."""

import asyncio
import io
import os
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor
from contextlib import redirect_stderr, suppress

import prism
from prism.testing import Runner, Stuck, Unsupported

effects = []


@prism.step
def effect(text):
    effects.append(text)
    return text


@prism.step
def other(text):
    effects.append(text)


@prism.agent
def double(number: int) -> int:
    prism.sleep("1h")
    return 2 * number


class Counter(prism.Actor):
    total: int = 0

    @prism.method
    def add(self, amount: int) -> int:
        self.total += amount
        return self.total


class Case(unittest.TestCase):
    def setUp(self):
        effects.clear()
        self.stderr = io.StringIO()
        for manager in (redirect_stderr(self.stderr), runner := Runner()):
            manager.__enter__()
            self.addCleanup(manager.__exit__, None, None, None)
        self.runner, self.began = runner, runner.now

    def start(self, main, *args, **options):
        return self.runner.start(prism.agent(main), *args, **options)

    def elapsed(self):
        return round(self.runner.now - self.began, 3)

    def stopped(self, agent):
        return agent.wait(), agent.reason


class Time(Case):
    def test_time_passes_only_on_request(self):
        agent = self.runner.start(double, 4)
        self.runner.advance("59m")
        self.assertEqual(agent.state, "WAITING")
        self.assertEqual((agent.result(), self.elapsed()), (8, 3600))

    def test_backoff_is_skipped(self):
        @prism.step(backoff={"initial": "1h", "max": "1d"})
        def flaky():
            return 1 / (prism.current_step().number == 3)

        self.assertEqual((self.start(lambda: flaky()).result(), self.elapsed()), (1, 3 * 3600))

    def test_asyncio_timers_are_skipped_in_and_outside_steps(self):
        @prism.step
        async def slow():
            await asyncio.sleep(600)

        async def main():
            await asyncio.sleep(60)
            await slow()
            with suppress(asyncio.TimeoutError):
                await asyncio.wait_for(prism.receive.aio(), 3600)

        self.start(main).result()
        self.assertEqual(self.elapsed(), 4260)

    def test_a_loop_that_the_program_starts_has_the_same_clock(self):
        self.start(lambda: asyncio.run(asyncio.sleep(600))).result()
        self.assertEqual(self.elapsed(), 600)

    def test_real_work_beats_a_timeout(self):
        @prism.step(timeout="1s")
        async def work():
            await asyncio.to_thread(time.sleep, 0.05)
            return "done"

        self.assertEqual(self.start(work).result(), "done")

    def test_work_in_an_older_pool_is_awaited(self):
        with ThreadPoolExecutor(1) as pool:
            pool.submit(int).result()
            self.assertIsNone(self.start(lambda: pool.submit(time.sleep, 0.05).result()).result())

    def test_a_step_times_out(self):
        async def hang():
            await asyncio.Event().wait()

        for name, function in ("async", hang), ("plain", lambda: threading.Event().wait(None)):
            agent = self.start(prism.step(function, timeout="1h"), name=name)
            self.assertEqual(self.stopped(agent), ("PARKED", "unknown_outcome"))

    def test_a_timer_repeats(self):
        def main():
            prism.timer("tick", "10m")
            return [prism.receive().subject for _ in range(3)]

        self.assertEqual((self.start(main).result(), self.elapsed()), (["tick"] * 3, 1800))

    def test_an_approval_expires(self):
        self.assertEqual(self.start(lambda: prism.approval("?", timeout="7d").outcome).result(), "expired")

    def test_an_endless_wait_is_reported(self):
        self.assertRaisesRegex(Stuck, "receive", self.start(lambda: prism.receive()).result)

    def test_threads_sleep_in_parallel(self):
        self.start(
            lambda: prism.parallel(lambda hours: prism.sleep(hours * 3600), range(6), limit=8)
        ).result()
        self.assertEqual(self.elapsed(), 5 * 3600)

    def test_the_clock_waits_for_a_thread_that_is_slow_to_start(self):
        class Preempted(threading.Thread):
            def _set_native_id(self):  # The thread has an ID, but does not count as alive yet.
                time.sleep(0.03)
                super()._set_native_id()

        def main():
            done = threading.Event()
            Preempted(target=lambda: time.sleep(0.03) or done.set()).start()
            return done.wait()

        self.assertTrue(self.start(main).result())

    def test_a_heartbeat_thread_does_not_stop_the_clock(self):
        def beat():
            while not done.wait(0.001):
                pass

        done = threading.Event()
        self.addCleanup(done.set)
        self.start(lambda: threading.Thread(target=beat, daemon=True).start() or prism.sleep("1d")).result()


class Interaction(Case):
    def test_messages_and_approvals(self):
        def main():
            answer = prism.approval("Pay?", prism.receive("bill").body)
            return answer.outcome, answer.comment

        agent = self.start(main)
        agent.send({"amount": 3}, subject="bill")
        self.assertEqual([approval[1:] for approval in agent.approvals], [("Pay?", {"amount": 3})])
        agent.deny(comment="no")
        self.assertEqual(agent.result(), ["denied", "no"])

    def test_an_actor_checks_calls_and_keeps_its_state(self):
        agent = self.runner.start(Counter)
        agent.call("add", {"amount": 2})
        agent.replay()
        self.assertEqual(agent.call("add", {"amount": 3}), 5)
        self.assertRaisesRegex(prism.ApiError, "integer", agent.call, "add", {"amount": "x"})
        self.assertRaisesRegex(prism.ApiError, "no method", agent.call, "subtract")

    def test_sub_agents_run_and_end_with_their_parent(self):
        def main():
            return Counter.spawn("counter").add(double.spawn("child", 2).result())

        self.assertEqual(self.start(main).result(), 4)
        self.assertEqual(self.runner.agent("main/counter").state, "CANCELLED")

    def test_keys_and_topics(self):
        def main():
            prism.subscribe("news")
            prism.set_key("sum", prism.watch_key("k", 0).value + prism.receive().body)

        self.start(main)
        self.assertEqual(self.runner.publish("news", 1), 1)
        self.runner.set_key("k", 2)
        self.assertEqual(self.runner.get_key("sum").value, 3)

    def test_a_receive_that_lost_a_race_takes_no_message(self):
        def main():
            prism.first(loser := prism.receive.start(), prism.sleep.start(1))
            return prism.receive().body, loser.result().body

        agent = self.start(main)
        self.runner.advance(1)
        agent.send(1)
        agent.replay()
        agent.send(2)
        self.assertEqual(agent.result(), [1, 2])

    def test_stubs_replace_commands_and_jobs(self):
        self.runner.stub_command(lambda action: " ".join(action["argv"]))
        self.runner.stub_job(lambda spec: {"results": [spec["name"]]})
        agent = self.start(
            lambda: [prism.command(["ls", "-l"]).stdout, prism.run_job({"name": "j"})["results"]]
        )
        self.assertEqual(agent.result(), ["ls -l", ["j"]])

    def test_what_is_not_modelled_raises_in_the_test(self):
        for main in (lambda: prism.command(["ls"]), lambda: prism.spawn("child", ["sh"])):
            with Runner() as runner:
                self.assertRaises(Unsupported, runner.start, prism.agent(main))

    def test_a_stream_can_be_read_while_its_step_waits(self):
        @prism.step
        async def speak():
            await prism.stream.aio("one")
            await asyncio.sleep(1)
            await prism.stream.aio(" two")

        agent = self.start(speak)
        self.assertEqual((agent.stream("speak"), agent.steps[0].state), ("one", "RUNNING"))
        agent.wait()
        self.assertEqual(agent.stream("speak"), "one two")

    def test_a_cancelled_agent_cleans_up(self):
        async def main():
            try:
                await prism.sleep.aio("30d")
            finally:
                with prism.cleanup():
                    effect("undo")

        agent = self.start(main)
        agent.cancel()
        self.assertEqual((agent.state, effects), ("CANCELLED", ["undo"]))

    def test_the_program_knows_its_type_and_key(self):
        agent = self.start(
            lambda: [prism.info().name, prism.info().type, prism.info().key], type="chat", key="u1"
        )
        self.assertEqual(agent.result(), ["chat/u1", "chat", "u1"])

    def test_a_plain_thread_belongs_to_its_agent(self):
        def main():
            (thread := threading.Thread(target=effect, args=["x"])).start()
            thread.join()

        self.assertEqual([step.label for step in self.start(main).steps], ["effect"])

    def test_the_test_does_not_count_as_a_thread_of_the_agent(self):
        def main():
            prism.step(lambda items: items.append(1))(items := [])
            prism.receive()
            return items

        agent = self.start(main)
        agent.replay()
        agent.send(None)
        self.assertEqual(agent.result(), [1])


class Crashes(Case):
    def test_a_crash_before_or_after_a_step_repeats_nothing(self):
        def main():
            try:
                return effect("a")
            finally:
                effects.append("finally")

        for when in ("before", "after"):
            effects.clear()
            self.runner.crash_at("effect", when=when)
            agent = self.start(main, name=when)
            self.assertEqual((agent.result(), agent.runs, effects), ("a", 2, ["a", "finally"]))

    def test_a_crash_during_a_step_needs_a_decision(self):
        self.runner.crash_at("effect", when="during")
        agent = self.start(lambda: effect("a"))
        self.assertEqual(self.stopped(agent), ("PARKED", "unknown_outcome"))
        self.assertRaises(prism.ApiError, agent.resume)
        agent.resume(result="b")
        self.assertEqual((agent.result(), effects), ("b", ["a"]))

    def test_a_crash_undoes_the_writes_of_an_open_step(self):
        @prism.step(on_crash="retry")
        async def insert():
            with prism.db() as db:
                db.execute("CREATE TABLE IF NOT EXISTS t (n)")
                db.execute("INSERT INTO t VALUES (?)", [prism.current_step().number])

        self.runner.crash_at("insert", when="during")
        with self.start(insert).db() as db:
            self.assertEqual(db.execute("SELECT n FROM t").fetchall(), [(2,)])

    def test_a_misspelled_crash_is_reported(self):
        with self.assertRaisesRegex(prism.UsageError, "efect"), Runner() as runner:
            runner.crash_at("efect")

    def test_a_resume_retries_the_step_that_failed_the_agent(self):
        agent = self.start(prism.step(lambda: 1 / len(effects), retry_on=()))
        self.assertRaisesRegex(prism.WorkFailed, "ZeroDivisionError", agent.result)
        effects.append("fixed")
        agent.resume()
        self.assertEqual(agent.result(), 1)

    def test_a_program_that_keeps_exiting_parks(self):
        def main():
            raise SystemExit(3)

        self.assertEqual(self.stopped(self.start(main)), ("PARKED", "crash_loop"))

    def test_no_thread_outlives_the_runner(self):
        async def main():
            await asyncio.gather(prism.receive.aio(), asyncio.sleep(60))

        before = set(threading.enumerate())
        with Runner() as runner:
            runner.start(prism.agent(main)).replay()
            runner.start(Counter, name="counter").replay()
        for thread in set(threading.enumerate()) - before:
            thread.join(30)
            self.assertFalse(thread.is_alive())
        self.assertEqual(self.stderr.getvalue(), "")


class Replays(Case):
    def upgraded(self, new, **options):
        agent = self.start(lambda: [effect("a"), prism.receive().body])
        agent.replay(prism.agent(new), **options)
        return agent

    def test_an_argument_that_changes_diverges(self):
        agent = self.start(lambda: [effect(os.urandom(8).hex()), prism.receive()])
        agent.replay()
        self.assertEqual((agent.state, agent.reason, len(effects)), ("PARKED", "diverged", 1))

    def test_an_upgrade_may_add_a_step(self):
        agent = self.upgraded(lambda: [other("b"), effect("a"), prism.receive().body])
        self.assertEqual((agent.state, effects), ("WAITING", ["a", "b"]))

    def test_a_renamed_function_diverges(self):
        agent = self.upgraded(lambda: [other("a"), prism.receive().body], removed=[effect])
        self.assertEqual((agent.reason, effects), ("diverged", ["a"]))

    def test_a_divergence_can_be_accepted(self):
        agent = self.upgraded(lambda: [effect("b"), prism.receive().body])
        self.assertEqual(agent.reason, "diverged")
        agent.resume(accept_divergence=True)
        agent.send(1)
        self.assertEqual(agent.result(), ["b", 1])

    def test_a_patch_changes_only_new_turns(self):
        def turn():
            return effect("b" if prism.patched("p") else "a"), prism.receive().body

        agent = self.upgraded(lambda: [turn(), turn()])
        agent.send(1)
        self.assertEqual(effects, ["a", "b"])

    def test_a_replay_takes_the_recorded_side_of_a_timeout(self):
        async def main():
            with suppress(asyncio.TimeoutError):
                return await asyncio.wait_for(prism.receive.aio(), 60)
            return ["late", (await prism.receive.aio("next")).body]

        agent = self.start(main)
        self.runner.advance(60)
        agent.replay()
        agent.send(1, subject="next")
        self.assertEqual((agent.result(), self.elapsed()), (["late", 1], 60))


class Refusals(Case):
    def test_an_invalid_subject_or_topic_fails_the_agent(self):
        programs = (
            lambda: prism.receive("two\nlines"),
            lambda: prism.publish("t" * 257, 1),
            lambda: prism.subscribe(""),
        )
        for index, program in enumerate(programs):
            agent = self.start(program, name=f"agent{index}")
            self.assertRaisesRegex(prism.WorkFailed, "invalid (subject|topic)", agent.result)
