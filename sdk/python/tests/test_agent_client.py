"""Tests the client for agents against a scripted server."""

import asyncio
import copy
import http.server
import json
import threading
import unittest
from unittest import mock
from urllib.parse import parse_qsl, urlsplit

import prism

PARKED = {"state": "PARKED", "reason": "unknown_outcome", "message": "step pay was interrupted"}
NO_TURNS = {"items": []}
DROP, HOLD = object(), b": hold\n\n"


class Handler(http.server.BaseHTTPRequestHandler):
    """A reply is JSON, a status with JSON, or the bytes of a feed, which then breaks unless it is held."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        url, body = urlsplit(self.path), self.rfile.read(int(self.headers["Content-Length"] or 0))
        self.route, self.query, self.body = url.path, dict(parse_qsl(url.query)), json.loads(body or "null")
        self.server.requests.append(copy.copy(self))
        reply = self.server.replies.pop(0)
        self.close_connection = reply is DROP or isinstance(reply, bytes)
        if isinstance(reply, bytes):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n")
            self.wfile.write(b"%x\r\n%b\r\n" % (len(reply), reply))
            if reply.endswith(HOLD):
                self.rfile.read()
                self.server.released.set()
        elif reply is not DROP:
            status, view = reply if isinstance(reply, tuple) else (200, reply)
            text = json.dumps(view).encode()
            self.wfile.write(b"HTTP/1.1 %d -\r\nContent-Length: %d\r\n\r\n%b" % (status, len(text), text))

    do_POST = do_GET


def event(name, id, **data):
    return f"id: {id}\nevent: {name}\ndata: {json.dumps(data, ensure_ascii=False)}\n\n".encode()


def turn(**fields):
    return {"items": [{"state": "FAILED" if "error" in fields else "COMPLETED", **fields}]}


class AgentClient(unittest.TestCase):
    def serve(self, *replies):
        server = self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        server.replies, server.requests, server.released = list(replies), [], threading.Event()
        self.requests = server.requests
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        client = prism.Client(f"http://127.0.0.1:{server.server_port}", "token")
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        self.addCleanup(lambda: [connection.close() for connection in client._transport._idle])
        return client.agent("chat/alice")

    def test_a_message_returns_the_result_of_its_turn(self):
        agent = self.serve({"id": "m1"}, NO_TURNS, {"state": "RUNNING"}, turn(result="hello"))
        self.assertEqual(agent.send("hi", subject="say").result(), "hello")
        self.assertEqual(self.requests[0].route, "/api/v1/agents/chat%2Falice/messages")
        self.assertEqual(self.requests[0].body, {"body": "hi", "subject": "say"})
        self.assertEqual(self.requests[-1].query["message"], "m1")

    def test_a_fork_resends_only_with_a_plan_and_delivers_its_message(self):
        plan = {"at": 2, "turns": [], "complete": True, "consent": "abc", "obstacle": None}
        forked = {"agent": {"name": "chat/bob"}, "created": True, "resent": 1, "message": "9"}
        agent = self.serve(plan, forked, turn(result="hello"))
        with self.assertRaises(prism.UsageError):
            agent.fork("chat/bob", resend=True)
        fork = agent.fork("chat/bob", message="hi", resend=agent.fork_plan(at=2))
        self.assertEqual((fork.resent, fork.delivery.result()), (1, "hello"))
        self.assertEqual([self.requests[1].body[it] for it in ("at", "resend", "consent")], [2, True, "abc"])
        self.assertEqual(self.requests[2].route, "/api/v1/agents/chat%2Fbob/turns")

    def test_a_failed_turn_raises_its_error(self):
        agent = self.serve(turn(error={"code": "failed", "message": "no such key", "kind": "KeyError"}))
        with self.assertRaises(prism.TurnFailed) as raised:
            agent.message("m1").result()
        self.assertEqual((raised.exception.code, raised.exception.type), ("failed", "KeyError"))

    def test_a_resend_has_the_same_key(self):
        agent = self.serve({"id": "m1"}, DROP, {"id": "m2"}, {"id": "c1", "state": "COMPLETED"})
        agent.send("first")
        self.assertEqual(agent.send("second").id, "m2")
        agent.call("add", idempotency_key="mine")
        first, lost, resent, own = (request.headers["Idempotency-Key"] for request in self.requests)
        self.assertEqual((resent, own), (lost, "mine"))
        self.assertNotEqual(first, lost)

    def test_an_empty_key_is_refused(self):
        with self.assertRaises(prism.UsageError):
            self.serve().send("hi", idempotency_key="")

    def test_a_message_to_a_parked_agent_raises_and_stays_queued(self):
        agent = self.serve({"id": "m1", "blocked": PARKED}, NO_TURNS, PARKED, NO_TURNS, turn(result=1))
        with self.assertRaises(prism.AgentBlocked) as raised:
            agent.send("hi")
        self.assertEqual((raised.exception.state, raised.exception.reason), ("PARKED", "unknown_outcome"))
        with mock.patch("prism.compute.agents._BLOCKED_POLL_SECONDS", 0):
            self.assertEqual(raised.exception.delivery.result(wait_if_blocked=True), 1)

    def test_an_agent_that_parks_ends_the_wait_for_a_turn(self):
        with self.assertRaises(prism.AgentBlocked):
            self.serve(NO_TURNS, PARKED, NO_TURNS).message("m1").result()

    def test_a_finished_agent_ends_the_wait_for_a_turn(self):
        done = {"state": "CANCELLED"}
        message = self.serve(NO_TURNS, done, turn(result=1), NO_TURNS, done, NO_TURNS).message("m1")
        self.assertEqual(message.result(), 1)
        with self.assertRaises(prism.TurnFailed) as raised:
            message.result()
        self.assertEqual(raised.exception.code, "agent_finished")

    def test_a_wait_ends_at_its_timeout(self):
        with self.assertRaises(TimeoutError):
            self.serve(NO_TURNS, {"state": "RUNNING"}).message("m1").result(0)

    def test_a_blocked_call_can_be_awaited_without_a_second_call(self):
        waiting = {"id": "c1", "state": "WAITING", "blocked": PARKED}
        agent = self.serve(waiting, waiting, {"id": "c1", "state": "COMPLETED", "result": 4})
        with self.assertRaises(prism.AgentBlocked) as raised:
            asyncio.run(agent.call.aio("add", {"amount": 2}, timeout="5m"))
        self.assertEqual(raised.exception.delivery.result(wait_if_blocked=True), 4)
        self.assertEqual([request.command for request in self.requests], ["POST", "GET", "GET"])
        self.assertEqual(
            [request.query.get("until_blocked") for request in self.requests], ["true", None, None]
        )

    def test_a_call_works_on_an_older_server(self):
        refusal = (
            400,
            {"code": "invalid", "cause": "unknown_parameter", "message": "refused", "retryable": False},
        )
        self.assertEqual(self.serve(refusal, {"id": "c1", "state": "COMPLETED", "result": 4}).call("add"), 4)

    def test_an_error_may_follow_the_status_200_of_a_long_wait(self):
        outage = {"code": "PRISM-X", "reason": "unavailable", "message": "no leader", "retryable": True}
        deleted = {"code": "PRISM-Y", "reason": "not_found", "message": "no agent", "retryable": False}
        agent = self.serve(outage, {"id": "c1", "state": "COMPLETED", "result": 4}, deleted)
        self.assertEqual(agent.call("add"), 4)
        with self.assertRaises(prism.ApiError) as raised:
            agent.message("m1").result()
        self.assertEqual(raised.exception.reason, "not_found")

    def test_a_feed_resumes_after_its_last_whole_event(self):
        first = event("text", 1, text="hé\u2028") + event("position", 2) + event("text", 3, text="cut")[:-1]
        second = event("text", 3, text="llo") + event("novel", 4) + event("turn", 5, turn=7)
        events = list(self.serve(first, second + event("end", 6, reason="finished")).follow())
        self.assertEqual([event.type for event in events], ["text", "text", "turn", "end"])
        self.assertEqual((events[0].text + events[1].text, events[2].turn), ("hé\u2028llo", 7))
        self.assertEqual([request.headers["Last-Event-ID"] for request in self.requests], [None, "2"])

    def test_a_cancelled_read_releases_the_connection_and_loses_no_event(self):
        agent = self.serve(event("state", 1, state="WAITING") + HOLD, event("end", 2, reason="deleted"))

        async def read():
            async with await agent.follow.aio() as feed:
                await feed.__anext__()
                reading = asyncio.ensure_future(feed.__anext__())
                await asyncio.sleep(0)
                reading.cancel()
                await asyncio.wait([reading])
                return [event.type async for event in feed]

        self.assertEqual(asyncio.run(read()), ["end"])
        self.assertTrue(self.server.released.wait(30))
