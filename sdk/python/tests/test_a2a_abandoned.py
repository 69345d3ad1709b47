"""A cancelled agent cancels its open remote tasks, or reports them."""

import unittest
from unittest import mock

from a2a_mock import DROP_BEFORE, MockPeer

import prism
from prism.a2a import open_tasks
from prism.a2a.network import PeerNetwork
from prism.testing import Runner
from prism.testing.peers import StubNetwork

TOKEN = "a-secret-token"
CLEAN = "cancelled by request"


def connect(url: str) -> prism.A2AAgent:
    return prism.A2AAgent(url, token=TOKEN)


@prism.step
def count(number: int) -> int:
    return number


@prism.step
def tool(url: str) -> None:
    connect(url).send("hi")


class Desk(prism.Actor):
    @prism.method
    def ask(self, url: str) -> None:
        with prism.fiber("long", 0) as fiber:
            peer = connect(url)
            if not fiber.state:
                peer.send("hi")
                fiber.stash(1)
        for number in range(60):
            count(number)
        prism.sleep("1d")

    @prism.method
    def finish(self, url: str) -> None:
        peer = connect(url)
        peer.cancel(peer.send("hi").task)
        prism.sleep("1d")

    @prism.method
    def use_tool(self, url: str) -> None:
        tool(url)
        prism.sleep("1d")


class AsyncDesk(prism.Actor):
    @prism.method
    async def ask(self, url: str) -> None:
        for text in ("one", "two"):
            await connect(url).send.aio(text)
        await prism.sleep.aio("1d")


class Abandoned(unittest.TestCase):
    def start(self, state, actor=Desk, method="ask", faults=()):
        """Start a turn, and replace its process with one that knows only the handles of its replay."""
        patch = mock.patch.object(StubNetwork, "exchange", PeerNetwork.exchange)
        patch.start()
        self.addCleanup(patch.stop)
        self.peer = MockPeer(state=state)
        self.peer.faults = {"CancelTask": list(faults)}
        self.addCleanup(self.peer.close)
        runner = Runner(timeout=120)
        self.addCleanup(runner.__exit__, None)
        self.agent = runner.start(actor)
        self.agent.send({"url": self.peer.url}, subject=method)
        runner.advance("1s")
        open_tasks._known_peers.clear()
        self.agent.replay()

    def cancel(self):
        """Return the agent's reason and the states of the peer's tasks."""
        self.agent.cancel()
        self.assertEqual(self.agent.wait(), "CANCELLED")
        states = [task["status"]["state"].removeprefix("TASK_STATE_") for task in self.peer.tasks.values()]
        return self.agent.error, states

    def test_a_working_task_is_cancelled_with_the_handle_of_a_method(self):
        self.start("WORKING")
        self.assertEqual(self.cancel(), (CLEAN, ["CANCELED"]))
        cancellations = [it for it in self.peer.requests if it[0] == "CancelTask"]
        self.assertEqual(cancellations, [("CancelTask", f"Bearer {TOKEN}")])

    def test_a_question_is_cancelled_after_a_stash_and_many_steps(self):
        self.start("INPUT_REQUIRED")
        self.assertEqual(self.cancel(), (CLEAN, ["CANCELED"]))

    def test_an_async_actor_cancels_all_its_questions(self):
        self.start("INPUT_REQUIRED", AsyncDesk)
        self.assertEqual(self.cancel(), (CLEAN, ["CANCELED", "CANCELED"]))

    def test_a_task_that_has_ended_is_left_alone(self):
        for state, method, requests in (("COMPLETED", "ask", 0), ("INPUT_REQUIRED", "finish", 1)):
            self.start(state, method=method)
            self.assertEqual((self.cancel()[0], self.peer.count("CancelTask")), (CLEAN, requests))

    def test_a_task_that_the_peer_does_not_cancel_is_reported(self):
        refusal = (200, {"error": {"code": -32002, "message": "no"}}, {})
        for state, fault in (("WORKING", refusal), ("INPUT_REQUIRED", DROP_BEFORE)):
            self.start(state, faults=[fault] * 200)
            self.assertIn(f"may still run: A2A task t1 at {self.peer.url}", self.cancel()[0])
            failed = [step.error["kind"] for step in self.agent.steps if step.label == "a2a.cancel"]
            self.assertEqual(failed, ["abandoned"])

    def test_a_task_whose_handle_no_replay_creates_is_reported(self):
        self.start("INPUT_REQUIRED", method="use_tool")
        self.assertIn("may still run: A2A task t1", self.cancel()[0])

    def test_the_list_of_open_tasks_has_no_credentials(self):
        self.start("INPUT_REQUIRED")
        [work] = self.agent._agent.outside_work.values()
        self.assertNotIn(TOKEN, str(work))
