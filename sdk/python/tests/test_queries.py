"""Tests read-only calls."""

import asyncio
import threading
import time

from memory_agent import MemoryAgent
from test_runner import Case, effect, effects

import prism


class Chat(prism.Actor):
    def __init__(self):
        self.turns = []

    @prism.method
    def say(self, text: str) -> bool:
        self.turns.append(effect(text))
        return bool(prism.approval(text))

    @prism.method(read_only=True)
    def history(self) -> list[str]:
        self.turns.append("copy")
        return self.turns[:-1]


class AsyncChat(Chat):
    @prism.method
    async def say(self, text: str) -> bool:
        self.turns.append(effect(text))
        return bool(await prism.approval.aio(text))


def counting():
    seen = []

    @prism.query
    def count():
        return len(seen)

    return seen


class Queries(Case):
    def test_an_actor_answers_from_a_copy_while_a_turn_waits(self):
        for kind in (Chat, AsyncChat):
            agent = self.runner.start(kind, name=kind.__name__)
            turn, steps = agent.start_call("say", {"text": "a"}), agent.steps
            self.assertEqual([agent.call("history"), agent.call("history")], [["a"]] * 2)
            self.assertEqual((turn.done, agent.steps), (False, steps))
            agent.replay()
            self.assertEqual(agent.call("history"), ["a"])
            agent.approve()
            self.assertEqual((turn.result(), agent.call("history")), (True, ["a"]))

    def test_a_function_answers_while_a_step_runs(self):
        def main():
            counting().append(1)
            prism.step(lambda: done.wait())()

        async def in_loop():
            main()

        done = threading.Event()
        self.addCleanup(done.set)
        for function in (main, in_loop):
            self.assertEqual(self.start(function, name=function.__name__).call("count"), 1)

    def test_no_call_sees_a_half_replayed_state(self):
        def main():
            seen = counting()
            # The replay requests its last step before it has read the earlier ones.
            sleeps, last = [prism.sleep.start(0) for _ in range(3)], prism.receive.start()
            for pending in sleeps:
                time.sleep(0.002)
                seen.append(pending.result())
            last.result()

        async def in_loop():
            seen = counting()
            sleeps, last = [await prism.sleep.start.aio(0) for _ in range(3)], await prism.receive.start.aio()
            for pending in sleeps:
                await asyncio.to_thread(time.sleep, 0.002)
                seen.append(await pending.result.aio())
            await last.result.aio()

        for function in (main, in_loop):
            agent = self.start(function, name=function.__name__)
            # This parks the agent, so that the call waits for the next replay.
            agent.replay(prism.agent(lambda: prism.receive("other")))
            call = agent.start_call("count")
            agent.replay(prism.agent(function))
            agent.resume()
            self.assertEqual(call.result(), 3)

    def test_a_handler_has_no_effects(self):
        def write():
            with prism.db() as db:
                db.execute("CREATE TABLE t (n)")

        def main():
            pending = prism.sleep.start(60)
            attempts = [lambda: effect("x"), lambda: prism.send("main", 1), pending.cancel, prism.checkpoint]
            attempts.append(write)

            @prism.query
            def attempt(index: int):
                attempts[index]()

            pending.result()

        agent = self.start(main)
        for index in range(5):
            self.assertRaisesRegex(prism.StepFailed, "read-?only", agent.call, "attempt", index)
        self.assertEqual((effects, [step.state for step in agent.steps]), ([], ["WAITING"]))

    def test_a_callee_can_query_its_caller(self):
        class Helper(prism.Actor):
            @prism.method
            def ask(self) -> int:
                return prism.call("main", "count")

        def main():
            counting().append(1)
            return Helper.spawn("helper").ask()

        self.assertEqual(self.start(main).result(), 1)

    def test_the_call_of_a_removed_handler_goes_to_receive(self):
        agent = self.start(lambda: [counting(), prism.receive()])
        agent.replay(prism.agent(lambda: prism.reply(prism.receive(), "ordinary")))
        self.assertEqual(agent.call("count"), "ordinary")

    def test_a_handler_that_an_upgrade_adds_gets_the_call_that_a_receive_took(self):
        def main():
            counting().append(1)
            return prism.receive().body

        async def in_loop():
            counting().append(1)
            return (await prism.receive.aio()).body

        for function in (main, in_loop):
            agent = self.start(lambda: prism.receive(), name=function.__name__)
            # This parks the agent, so that the call arrives before the new program runs.
            agent.replay(prism.agent(lambda: prism.receive("other")))
            call = agent.start_call("count")
            agent.replay(prism.agent(function))
            agent.resume()
            self.assertEqual(call.result(), 1)
            agent.send("next")
            self.assertEqual(agent.result(), "next")

    def test_an_async_handler_is_refused(self):
        self.assertRaises(TypeError, prism.method(read_only=True), AsyncChat.say.function)

    def test_an_older_cluster_is_reported(self):
        self.assertRaisesRegex(prism.UsageError, "newer Prism", MemoryAgent().run, counting)
