"""Tests resends and connection reuse against scripted servers."""

import asyncio
import http.server
import json
import socketserver
import tempfile
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

import prism
from prism._dual import block
from prism._gateway import GatewayTransport
from prism.agents.session import Session
from prism.agents.transport import SocketTransport
from prism.compute.client import Client
from prism.compute.process import Process


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.server.bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.connections.add(self)
        status, reply = self.server.replies.pop(0)
        body = json.dumps(reply).encode()
        self.send_response_only(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.close_connection = reply == "cut short"
        self.wfile.write(body[:3] if self.close_connection else body)


def refusal(reason, retryable=False):
    return 409, {"reason": reason, "message": "refused", "retryable": retryable}


class Blocking(unittest.TestCase):
    drive = staticmethod(block)

    def setUp(self):
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.server = socketserver.UnixStreamServer(f"{directory.name}/socket", Handler)
        self.server.bodies, self.server.connections = [], set()
        threading.Thread(target=self.server.serve_forever, args=(0.01,)).start()
        transport = SocketTransport(self.server.server_address)
        for close in (self.server.server_close, self.server.shutdown, transport.close):
            self.addCleanup(close)
        self.session = Session(transport)

    def call(self, *replies):
        self.server.replies = list(replies)
        return self.drive(self.session.call("step", {"name": "a"}))

    def test_a_single_try_returns_only_a_whole_and_accepted_reply(self):
        small, large = {"a": 1}, {"a": "é" * 100_000}
        for response, reply in [
            ((200, small), small),
            ((200, large), large),
            ((200, small), small),
            (refusal("overloaded", retryable=True), {}),
            ((200, "cut short"), {}),
        ]:
            self.server.replies = [response]
            self.assertEqual(self.session.try_call("step", b"{}"), reply)
        self.assertEqual(len(self.server.connections), 1)

    def test_large_replies_share_one_connection(self):
        for text in ("é" * 100_000, "b"):
            self.assertEqual(self.call((200, text)), text)
        self.assertEqual(len(self.server.connections), 1)

    def test_transient_failures_resend_the_same_bytes(self):
        self.assertEqual(self.call((200, "cut short"), refusal("overloaded", True), (200, "done")), "done")
        self.assertEqual(self.server.bodies, [b'{"name":"a"}'] * 3)

    def test_refusals_raise_by_reason(self):
        self.assertRaises(prism.Stopped, self.call, refusal("fenced"))
        self.assertRaises(prism.Cancelled, self.call, refusal("cancelled"))
        self.assertRaises(prism.ApiError, self.call, refusal("mailbox_full"))


class Async(Blocking):
    drive = staticmethod(asyncio.run)


class ClosingHandler(http.server.BaseHTTPRequestHandler):
    """Promises to keep the connection, and closes it."""

    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.path == "/together":
            self.server.barrier.wait(60)
        self.send_response_only(204)
        self.end_headers()
        self.close_connection = True


class ClosedIdleConnections(unittest.TestCase):
    def test_many_cost_only_one_retry(self):
        server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), ClosingHandler)
        server.barrier = threading.Barrier(3)
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        transport = GatewayTransport(f"http://127.0.0.1:{server.server_port}", "token")
        for close in (server.server_close, server.shutdown, transport.close):
            self.addCleanup(close)

        def get(path):
            return transport.exchange("GET", path, None, {}, lambda response: response.read())

        with ThreadPoolExecutor(3) as pool:
            list(pool.map(get, ["/together"] * 3))
        self.assertRaises(ConnectionError, get, "/")
        self.assertEqual(get("/"), b"")


@mock.patch.dict("os.environ", PRISM_CLEAR_TEXT="")
class ClearText(unittest.TestCase):
    """Creating a session or a client sends nothing."""

    def test_a_token_is_refused_for_another_machine(self):
        for connect in Client, lambda api, token: Session.remote("main", api, token, None):
            with self.assertRaisesRegex(prism.UsageError, "not encrypted.*PRISM_CLEAR_TEXT=1"):
                connect("http://prism.invalid:8008", "token")

    def test_loopback_and_https_need_no_permission(self):
        for api in "http://localhost:1", "http://127.0.0.2:1", "http://[::1]:1", "https://prism.invalid":
            self.assertTrue(Session.remote("main", api, "token", None).external)

    def test_the_variable_allows_it(self):
        with mock.patch.dict("os.environ", PRISM_CLEAR_TEXT="1"):
            self.assertTrue(Session.remote("main", "http://prism.invalid:8008", "token", None).external)


class DroppingHandler(http.server.BaseHTTPRequestHandler):
    """Fails its second request with the server's `outcome`, or else leaves it unanswered."""

    protocol_version = "HTTP/1.1"

    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.seen.append(("resent=true" in self.path, self.headers["X-Prism-Input-Position"]))
        if len(self.server.seen) != 2:
            self.send_response_only(204)
            self.end_headers()
        elif outcome := self.server.outcome:
            body = json.dumps({"code": "lost", "message": "", "retryable": True, "outcome": outcome}).encode()
            self.send_response_only(503)
            self.send_header("Content-Length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)
        else:
            self.close_connection = True


class LostResponses(unittest.TestCase):
    def setUp(self):
        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), DroppingHandler)
        self.server.seen, self.server.outcome = [], None
        threading.Thread(target=self.server.serve_forever, args=(0.01,)).start()
        client = Client(f"http://127.0.0.1:{self.server.server_port}", "token")
        for close in (self.server.server_close, self.server.shutdown, client._transport.close):
            self.addCleanup(close)
        self.process = Process(client, "sandboxes/box", "1")

    def test_input_is_resent_with_its_position(self):
        self.process.write("a")
        self.process.write("b")
        writer = self.server.seen[0][1].partition(":")[0]
        expected = [(False, f"{writer}:1"), (False, f"{writer}:2"), (True, f"{writer}:2")]
        self.assertEqual(self.server.seen, expected)

    def test_input_that_was_not_applied_is_sent_as_new(self):
        self.server.outcome = "not_applied"
        self.process.write("a")
        self.process.write("b")
        self.assertEqual([is_resent for is_resent, _ in self.server.seen], [False] * 3)

    def test_a_signal_with_an_unknown_outcome_is_not_resent(self):
        for outcome in None, "unknown":
            self.server.seen, self.server.outcome = [], outcome
            self.process.kill("USR1")
            self.assertRaisesRegex(prism.ApiError, "may or may not", self.process.kill, "USR1")
            self.assertEqual(len(self.server.seen), 2)
