"""Calls to A2A servers that fail or misbehave, over real connections and on the runner's clock."""

import asyncio
import contextlib
import io
import socket
import threading
import unittest
from unittest import mock

from a2a_mock import DROP_AFTER, DROP_BEFORE, MockPeer

import prism
from prism.a2a.network import HttpRequest, PeerFailure, PeerNetwork
from prism.testing import Runner
from prism.testing.peers import StubNetwork

TOKEN = "a-secret-token"
options = {}


@prism.agent
def ask(url: str, timeout: str = "1h") -> object:
    try:
        reply = prism.A2AAgent(url, **options).send("hi", timeout=timeout)
    except prism.A2AError as error:
        return error.code
    return [reply.text, reply.data, reply.task]


@prism.agent
def strict(url: str) -> str:
    return prism.A2AAgent(url, **options).send("hi").text


@prism.agent
def answer(url: str) -> str:
    peer = prism.A2AAgent(url)
    return peer.send("yes", task=peer.send("hi").task).text


@prism.agent
async def impatient(url: str) -> None:
    with contextlib.suppress(asyncio.TimeoutError):
        await asyncio.wait_for(prism.A2AAgent(url).send.aio("hi"), 10)


def done(task="t1"):
    return ["done", {"n": 2**60 + 1}, task]


class Faults(unittest.TestCase):
    def setUp(self):
        for patch in (
            mock.patch.object(StubNetwork, "exchange", PeerNetwork.exchange),
            mock.patch.dict(options, token=TOKEN),
        ):
            patch.start()
            self.addCleanup(patch.stop)
        self.runner, self.names = Runner(timeout=120), iter(range(100))
        self.addCleanup(self.runner.__exit__, None)

    def peer(self, faults=None, **settings):
        peer = MockPeer(**settings)
        peer.faults = faults or {}
        self.addCleanup(peer.close)
        return peer

    def start(self, peer, code=ask, **input):
        return self.runner.start(code, {"url": peer.url, **input}, name=f"a{next(self.names)}")

    def test_a_direct_reply_has_no_task(self):
        self.assertEqual(self.start(self.peer(state=None)).result(), ["direct", None, None])

    def test_each_final_state_has_its_code(self):
        for state in ("FAILED", "REJECTED", "CANCELED"):
            self.assertEqual(self.start(self.peer(state=state)).result(), state.lower())

    def test_a_deduplicating_server_gets_the_same_message_again(self):
        peer = self.peer({"SendMessage": [DROP_BEFORE, (503, b"", {}), DROP_AFTER]}, deduplicates=True)
        self.assertEqual((self.start(peer).result(), len(peer.messages)), (done(), 1))
        self.assertEqual(peer.count("ListTasks"), 0)

    def test_a_changed_token_ends_the_resending(self):
        peer = self.peer({"SendMessage": [DROP_BEFORE]}, deduplicates=True)
        agent = self.start(peer)
        options["token"] = "another-token"
        agent.replay()
        self.assertEqual((agent.wait(), agent.reason), ("PARKED", "unknown_outcome"))

    def test_a_message_is_not_resent_after_the_server_may_have_forgotten_it(self):
        peer = self.peer({"SendMessage": [(503, b"", {"retry-after": 3600})] * 23}, deduplicates=True)
        agent = self.start(peer, timeout="2d")
        self.assertEqual((agent.wait(), agent.reason, peer.messages), ("PARKED", "unknown_outcome", []))

    def test_another_server_is_searched_after_a_lost_response(self):
        peer = self.peer()
        self.start(peer).result()
        peer.faults = {"SendMessage": [DROP_AFTER], "ListTasks": [(503, b"", {})] * 30}
        self.assertEqual((self.start(peer).result(), peer.count("SendMessage")), (done("t2"), 2))

    def test_another_server_is_searched_after_a_crash(self):
        peer = self.peer()
        self.runner.crash_at("a2a.send", when="during")
        self.assertEqual((self.start(peer).result(), peer.count("SendMessage")), (done(), 1))

    def parked(self, fault):
        peer = self.peer({"SendMessage": [fault]}, lists=False)
        agent = self.start(peer, strict)
        self.assertEqual((agent.wait(), agent.reason), ("PARKED", "unknown_outcome"))
        self.runner.advance("2h")
        self.assertEqual(peer.count("SendMessage"), 1)
        return peer, agent

    def test_a_message_in_doubt_is_sent_again_only_on_request(self):
        for fault in (DROP_BEFORE, (503, b"", {}), (200, b'{"res', {"content-length": 99})):
            peer, agent = self.parked(fault)
            agent.resume(retry=True)
            self.assertEqual((agent.result(), len(peer.messages)), ("done", 1))

    def test_an_operator_can_name_the_task_of_a_message_in_doubt(self):
        peer, agent = self.parked(DROP_AFTER)
        agent.resume(result="t1")
        self.assertEqual(agent.wait(), "PARKED")
        agent.resume(result={"task": "t1"})
        self.assertEqual((agent.result(), peer.count("SendMessage")), ("done", 1))

    def test_an_operator_can_fail_a_message_in_doubt(self):
        peer, agent = self.parked(DROP_AFTER)
        agent.resume(fail=True)
        self.assertEqual((agent.wait(), peer.count("SendMessage")), ("FAILED", 1))

    def test_a_rate_limit_delays_the_message(self):
        peer, start = self.peer({"SendMessage": [(429, b"", {"retry-after": 100})] * 2}), self.runner.now
        self.assertEqual((self.start(peer).result(), len(peer.messages)), (done(), 1))
        self.assertGreaterEqual(self.runner.now - start, 200)

    def test_endless_rate_limits_do_not_fill_the_journal(self):
        agent = self.start(self.peer({"SendMessage": [(429, b"", {})] * 100}), timeout="30d")
        self.assertEqual((agent.result(), len(agent.steps)), ("unreachable", 61))

    def test_a_resume_sends_a_message_that_was_denied(self):
        peer = self.peer({"SendMessage": [(401, {"message": "expired"}, {})]})
        agent = self.start(peer, strict)
        self.assertEqual(agent.wait(), "FAILED")
        self.assertIn("(denied)", agent.error)
        self.runner.advance("2h")
        agent.resume()
        self.assertEqual((agent.result(), len(peer.messages)), ("done", 1))

    def test_outages_delay_the_card_and_the_result(self):
        outage = [DROP_BEFORE, (502, b"<html>", {}), (500, b"", {})] * 5
        peer = self.peer({"card": list(outage), "GetTask": list(outage)}, state="WORKING")
        agent = self.start(peer)
        self.runner.advance("1m")
        peer.tasks["t1"]["status"] = {"state": "TASK_STATE_COMPLETED"}
        self.assertEqual((agent.result(), len(agent.steps)), (done(), 3))

    def test_a_server_that_stays_down_is_unreachable(self):
        peer = self.peer({"card": [DROP_BEFORE] * 100})
        self.assertEqual(self.start(peer, timeout="5s").result(), "unreachable")

    def test_a_task_that_cannot_be_cancelled_is_reported_as_abandoned(self):
        refusal = (200, {"error": {"code": -32002, "message": "no"}}, {})
        for fault in (refusal, DROP_BEFORE):
            peer = self.peer({"CancelTask": [fault] * 100}, state="WORKING")
            self.assertEqual(self.start(peer, timeout="1s").result(), "abandoned")

    def test_a_result_that_beats_the_cancellation_is_returned(self):
        working = (200, {"result": {"id": "t1", "status": {"state": "TASK_STATE_WORKING"}}}, {})
        refusal = (200, {"error": {"code": -32002, "message": "finished"}}, {})
        peer = self.peer({"GetTask": [working] * 2, "CancelTask": [refusal]}, state="WORKING")
        agent = self.start(peer, timeout="10ms")
        peer.tasks["t1"]["status"] = {"state": "TASK_STATE_COMPLETED"}
        self.assertEqual((agent.result(), peer.count("CancelTask")), (done(), 1))

    def test_a_task_that_the_server_has_lost_is_not_started_again(self):
        peer = self.peer(state="WORKING")
        agent = self.start(peer)
        peer.tasks.clear()
        self.assertEqual((agent.result(), len(peer.messages)), ("task_not_found", 1))

    def test_a_cancellation_finds_the_task_of_an_unanswered_message(self):
        faults = {"SendMessage": [DROP_AFTER, (503, b"", {"retry-after": 60})]}
        peer = self.peer(faults, deduplicates=True, state="WORKING")
        self.start(peer, impatient).result()
        self.assertEqual(peer.tasks["t1"]["status"]["state"], "TASK_STATE_CANCELED")

    def test_an_answered_question_is_not_returned_again(self):
        peer = self.peer(state="INPUT_REQUIRED")
        agent = self.start(peer, answer)
        self.runner.advance("1m")
        self.assertEqual((agent.state, len(peer.messages)), ("WAITING", 2))
        peer.tasks["t1"]["status"] = {"state": "TASK_STATE_COMPLETED"}
        self.assertEqual(agent.result(), "done")

    def test_a_card_cannot_send_the_call_to_another_server(self):
        peer, other = self.peer(), self.peer()
        peer.card_url = f"{other.origin}/rpc"
        self.assertEqual((self.start(peer).result(), other.requests), ("untrusted", []))
        options["endpoint"] = peer.card_url
        self.assertEqual(self.start(peer).result(), done())
        self.assertEqual(other.requests, [("SendMessage", f"Bearer {TOKEN}")])

    def test_a_card_with_a_public_address_is_called_at_the_given_one(self):
        for prefix in ("", "/proxy"):
            peer, public = self.peer(), self.peer()
            peer.card_url = f"{public.origin}{prefix}/agent"
            self.assertEqual((self.start(peer).result(), public.requests), (done(), []))

    def test_a_card_with_a_loopback_address_is_called_at_the_given_origin(self):
        peer, local = self.peer(), self.peer()
        peer.url, peer.card_url = peer.origin, local.origin
        self.assertEqual((self.start(peer).result(), local.requests), (done(), []))

    def test_redirects_stay_within_the_origin(self):
        other = self.peer()
        for method in ("card", "SendMessage"):
            peer = self.peer({method: [(307, b"", {"location": other.url})]})
            self.assertEqual((self.start(peer).result(), other.requests), ("untrusted", []))
            peer.faults = {method: [(307, b"", {"location": "/moved"})]}
            self.assertEqual(self.start(peer).result(), done())
            peer.faults = {method: [(307, b"", {"location": "/loop"})] * 4}
            self.assertEqual(self.start(peer).result(), "refused")

    def test_an_echoed_token_reaches_neither_the_journal_nor_the_log(self):
        echo = {"message": f"bad header Bearer {TOKEN}"}
        peer = self.peer({"card": [(503, echo, {})], "SendMessage": [(401, echo, {})]})
        with contextlib.redirect_stderr(io.StringIO()) as log:
            agent = self.start(peer, strict)
            agent.wait()
        self.assertIn("bad header Bearer ***", agent.error)
        self.assertNotIn(TOKEN, f"{agent.steps} {agent.error} {log.getvalue()}")

    def test_invalid_responses_fail_at_once(self):
        task = {"id": "t", "status": {"state": "TASK_STATE_COMPLETED"}}
        for method, status, body, code in (
            ("card", 404, b"", "unsupported"),
            ("card", 200, b"<html>", "unsupported"),
            ("card", 200, {"protocolVersion": "0.3.0", "url": "/"}, "unsupported"),
            ("SendMessage", 200, {"result": {"task": {**task, "artifacts": [7]}}}, "unsupported"),
            ("SendMessage", 200, {"result": {"task": {**task, "status": {"state": []}}}}, "unsupported"),
            ("SendMessage", 200, {"error": {"code": -32602, "message": "bad"}}, "refused"),
            ("SendMessage", 200, {"error": {"code": -32603, "message": "bug"}}, "peer_error"),
            ("SendMessage", 413, b"", "too_large"),
            ("SendMessage", 200, b" " * ((8 << 20) + 1), "too_large"),
        ):
            peer = self.peer({method: [(status, body, {})]})
            self.assertEqual((self.start(peer).result(), peer.count(method)), (code, 1))

    def test_a_silent_server_leaves_the_request_in_doubt(self):
        with socket.create_server(("127.0.0.1", 0)) as silent, self.assertRaises(PeerFailure) as caught:
            url = f"http://127.0.0.1:{silent.getsockname()[1]}"
            PeerNetwork().exchange(HttpRequest(url, {}, b"{}", 1, None))
        self.assertEqual((caught.exception.is_transient, caught.exception.is_unsent), (True, False))

    def test_a_refusal_is_read_although_the_server_has_cut_off_the_upload(self):
        def refuse():
            with server.accept()[0] as connection:
                connection.recv(1024)
                connection.sendall(b"HTTP/1.1 413 Too Large\r\ncontent-length: 0\r\n\r\n")

        with socket.create_server(("127.0.0.1", 0)) as server:
            threading.Thread(target=refuse, daemon=True).start()
            request = HttpRequest(f"http://127.0.0.1:{server.getsockname()[1]}", {}, bytes(8 << 20), 60, None)
            self.assertEqual(PeerNetwork().exchange(request).status, 413)
