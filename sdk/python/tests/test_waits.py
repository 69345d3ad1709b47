"""Tests races and timeouts of actions."""

import asyncio
import json
import unittest
from datetime import timedelta

import prism
from prism.agents.scope import Scope
from prism.agents.session import Session


class Server:
    """A transport on which the last step of a race wins."""

    state = "COMPLETED"

    async def post(self, path, body):
        self.request = json.loads(body)
        name = self.request.get("name") or self.request["steps"][-1]
        return 200, json.dumps({"name": name, "state": self.state, "result": {"body": "hi"}}).encode()


def lose_race(subject=None):
    loser = prism.receive.start(subject)
    prism.first(loser, prism.sleep.start(1))
    return loser


class Waits(unittest.TestCase):
    def setUp(self):
        self.server = Server()
        self.addCleanup(Scope(Session(self.server)).__enter__().__exit__)

    def test_a_receive_behind_a_loser_is_refused(self):
        lose_race()
        self.assertRaises(prism.UsageError, prism.receive, "any")
        self.assertRaises(prism.UsageError, lose_race)

    def test_a_receive_behind_a_cancelled_task_is_refused(self):
        self.server.state = "WAITING"
        with self.assertRaises(asyncio.TimeoutError):
            asyncio.run(asyncio.wait_for(prism.receive.aio(), 0.01))
        self.server.state = "COMPLETED"
        self.assertRaises(prism.UsageError, prism.receive)

    def test_a_loser_can_race_again_and_be_read(self):
        loser = lose_race()
        prism.first(loser, prism.receive.start())
        self.assertEqual((loser.result().body, prism.receive().body), ("hi", "hi"))

    def test_a_loser_does_not_block_other_subjects(self):
        lose_race("stop")
        self.assertEqual((prism.receive("work").body, prism.receive().body), ("hi", "hi"))

    def test_an_overdue_timeout_is_zero(self):
        for timeout in (-1.5, timedelta(seconds=-3)):
            prism.receive(timeout=timeout)
            self.assertEqual(self.server.request["receive"]["timeout"], 0)
