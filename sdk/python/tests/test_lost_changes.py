"""Tests that a replay stops instead of continuing with other arguments than the first run had."""

import asyncio
import http.client
import json
import sqlite3
import tempfile
import unittest
from contextlib import closing
from dataclasses import dataclass
from unittest.mock import patch

from memory_agent import MemoryAgent

import prism
from prism.errors import Stopped
from prism.testing import Runner


class Crash(BaseException):
    pass


class Draft:
    def __init__(self, text):
        self.text = text

    def close(self):
        pass


class Client:
    def __init__(self, host, rows=()):
        self._connection, self.host, self.rows = http.client.HTTPConnection("127.0.0.1"), host, list(rows)

    def close(self):
        self._connection.close()


@dataclass
class Cache:
    """Has no declared fields, so that its entry does not identify a step."""


class MaskingAgent(MemoryAgent):
    """Returns recorded results as older versions stored them, with asterisks for the secret."""

    def serve(self, call, request):
        if call == "finish":
            request = json.loads(json.dumps(request).replace("a-secret", "***"))
        return super().serve(call, request)


class MaskedChanges(unittest.TestCase):
    def test_a_replay_stops_instead_of_using_another_value(self):
        @prism.step
        def log_in(session):
            session[0:1] = ["a-secret"]

        @prism.step
        def refresh(session):
            session["token"] = "a-secret"

        for main in lambda: log_in([]), lambda: refresh({}), lambda: refresh({"token": "old"}):
            (agent := MaskingAgent()).run(main)
            self.assertRaisesRegex(Stopped, "made to `session`.* masked a secret", agent.run, main)

    def test_other_code_may_supply_the_secret(self):
        @prism.step
        def refresh(session):
            session["token"] = "a-secret"

        def main():
            refresh(session := {})
            session["token"] = "a-secret"
            return session

        agent = MaskingAgent()
        self.assertEqual([agent.run(main), agent.run(main)], [{"token": "a-secret"}] * 2)


class CachedObjects(unittest.TestCase):
    def replay(self, initial, *replacements):
        """Run and replay a program that caches `initial()`, and whose steps each replace it."""

        def main():
            cache = Cache()
            cache.entry = initial()
            for index in range(len(replacements)):
                replace(cache, index)

        @prism.step
        def replace(cache, index):
            cache.entry = replacements[index]()

        self.agent, self.main = MemoryAgent(), main
        self.agent.run(main)
        self.agent.run(main)

    def assert_stops(self, *factories):
        with self.assertRaisesRegex(Stopped, "step replace.* made to `cache`"):
            self.replay(*factories)

    def database(self, name):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)

        def connect():
            self.addCleanup((connection := sqlite3.connect(f"{directory.name}/{name}")).close)
            return connection

        return connect

    def test_data_with_a_close_method_is_no_connection(self):
        self.assert_stops(lambda: Draft("old"), lambda: Draft("new"))
        self.assert_stops(lambda: None, lambda: Draft("new"))
        self.assert_stops(lambda: None, lambda: Client("a", rows=[1]))

    def test_a_database_in_memory_is_no_connection(self):
        with closing(sqlite3.connect(":memory:")) as database:
            self.assert_stops(lambda: None, lambda: database)

    def test_a_client_may_be_opened_late(self):
        for connect in lambda: Client("a"), self.database("a"):
            self.replay(lambda: None, connect)

    def test_a_client_may_be_opened_again_after_a_step_removed_it(self):
        self.replay(lambda: None, lambda: Client("a"), lambda: None, lambda: Client("b"))

    def test_a_replay_stops_at_a_replaced_connection_even_if_both_look_equal(self):
        def checking_keys():
            (connection := connect()).execute("PRAGMA foreign_keys = ON")
            return connection

        self.assert_stops(connect := self.database("a"), checking_keys)
        self.assert_stops(lambda: None, connect, checking_keys)

    def test_a_private_attribute_may_be_replaced(self):
        @prism.step
        def reconnect(cache):
            cache._client = Client("a")
            return 1

        def main():
            cache = Cache()
            cache._client = Client("a")
            return reconnect(cache) + reconnect(cache)

        agent = MemoryAgent()
        self.assertEqual([agent.run(main) for _ in range(2)], [2, 2])

    def test_a_message_turn_never_replays_with_the_older_connection(self):
        def connect(tunnel):
            (connection := http.client.HTTPSConnection("127.0.0.1")).set_tunnel(tunnel)
            return connection

        @prism.step
        def replace(cache, tunnel):
            cache.entry = connect(tunnel)

        class Tunnels(prism.Actor):
            @prism.on_message
            def chat(self, tunnel: str) -> str:
                cache = Cache()
                cache.entry = connect("a")
                replace(cache, tunnel)
                prism.approval("continue?")
                return cache.entry._tunnel_host

        def replayed(tunnel):
            with Runner() as runner:
                agent = runner.start(Tunnels)
                call = agent.start_call("chat", tunnel)
                agent.replay()
                agent.approve()
                return call.result()

        with self.assertRaisesRegex(prism.StepFailed, "it replaced a connection"):
            replayed("b")

    def test_a_resume_accepts_the_older_connection(self):
        self.assert_stops(lambda: Client("a"), lambda: Client("b"))
        self.agent.run(self.main)

    def test_a_replay_stops_at_an_older_object_whose_contents_cannot_be_read(self):
        self.assert_stops(lambda: (it for it in "old"), lambda: (it for it in "new"))


class Races(unittest.TestCase):
    def assert_stops(self, by_step, by_task, *, crashes):
        """Let a task change the state after the step's function has ended, but before the step returns."""

        @prism.step
        async def change(state):
            by_step(state)

        async def main():
            state = {"total": 0, "items": []}
            task = asyncio.create_task(change(state))
            await asyncio.sleep(0)
            while not is_replay and state == {"total": 0, "items": []}:
                await asyncio.sleep(0)
            by_task(state)
            await task

        agent, is_replay = MemoryAgent(), False
        if crashes:
            with patch("prism.agents.argument_steps.ArgumentRecords.record_return", side_effect=Crash):
                self.assertRaises(Crash, agent.run, main)
        else:
            agent.run(main)
        is_replay = True
        with self.assertRaisesRegex(Stopped, "step change.* made to `state`"):
            agent.run(main)

    def test_a_crash_before_the_return_record_stops_the_replay(self):
        def add(amount):
            return lambda state: state.update(total=state["total"] + amount)

        self.assert_stops(add(1), add(10), crashes=True)
        self.assert_stops(add(1), add(1), crashes=True)
        with patch("prism.agents.interference.Interference.is_possible", lambda _: True):
            self.assert_stops(add(1), add(1), crashes=True)

    def test_a_crash_does_not_hide_a_change_inside_a_replaced_object(self):
        self.assert_stops(lambda it: it.update(items=[1]), lambda it: it["items"].append(2), crashes=True)

    def test_a_replay_stops_if_both_appended_to_a_list(self):
        def append(item):
            return lambda state: state["items"].append(item)

        self.assert_stops(append("a"), append("b"), crashes=False)
        self.assert_stops(append("a"), append("a"), crashes=False)


class Records(unittest.TestCase):
    def test_a_replay_repeats_a_new_order_of_keys(self):
        @prism.step
        def touch(recent):
            recent["a"] = recent.pop("a")

        def main():
            touch(recent := {"a": 1, "b": 2})
            return list(recent)

        agent = MemoryAgent()
        self.assertEqual([agent.run(main), agent.run(main)], [["b", "a"]] * 2)

    def test_moved_and_shared_objects_keep_their_identity(self):
        @prism.step
        def arrange(state, item):
            state["queue"].pop(0)
            state["queue"][0]["tags"].append("first")
            state["pairs"] = [(item, 1)]
            state["left"] = state["right"] = []

        def main():
            state, item = {"queue": [{"tags": []}, second := {"tags": (tags := [])}]}, {"n": 0}
            arrange(state, item)
            second["seen"], item["n"] = True, 1
            tags.append("later")
            state["left"].append(1)
            return state

        agent = MemoryAgent()
        self.assertEqual(agent.run(main), agent.run(main))

    def test_a_replay_checks_the_last_of_many_lost_changes(self):
        @prism.step
        def fill(items):
            items += range(30)

        def main(repeated):
            fill(items := [])
            items += range(len(items), repeated)

        agent = MemoryAgent()
        with patch("prism.agents.interference.Interference.is_possible", lambda _: True):
            agent.run(lambda: main(0))
        agent.run(lambda: main(30))
        with self.assertRaisesRegex(Stopped, "made to `items`"):
            agent.run(lambda: main(29))
