"""Tests resends and connection reuse against a scripted Unix socket."""

import asyncio
import http.server
import json
import socketserver
import tempfile
import threading
import unittest

import prism
from prism._dual import block
from prism.agents.session import Session
from prism.agents.transport import SocketTransport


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
