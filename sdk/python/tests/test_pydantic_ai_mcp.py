"""A Pydantic AI agent contacts an MCP server only in steps, and waits out its outages."""

# needs: frameworks

import json
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from pydantic_ai import Agent
from pydantic_ai.mcp import MCPToolset
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel

import prism
from prism.pydantic_ai import PrismDurability
from prism.testing import Runner

RESULTS = {
    "initialize": {
        "protocolVersion": "2025-06-18",
        "capabilities": {"tools": {}},
        "serverInfo": {"name": "shop", "version": "1"},
    },
    "tools/list": {"tools": [{"name": "pay", "inputSchema": {"type": "object", "properties": {}}}]},
    "tools/call": {"content": [{"type": "text", "text": "paid"}]},
}


class Handler(BaseHTTPRequestHandler):
    """Drops each request for which the server's `is_down` returns true."""

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.methods.append(method := request["method"])
        if self.server.is_down(method):
            return
        unknown = {"error": {"code": -32601, "message": "no such method"}}
        outcome = {"result": RESULTS[method]} if method in RESULTS else unknown
        self.send_response(200 if "id" in request else 202)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        if "id" in request:
            self.wfile.write(json.dumps({"jsonrpc": "2.0", "id": request["id"], **outcome}).encode())

    def log_message(self, *_):
        pass


async def pay_twice(messages, info):
    kinds = ("tool-return", "retry-prompt")
    results = [part.content for message in messages for part in message.parts if part.part_kind in kinds]
    return ModelResponse([TextPart(" ".join(results)) if len(results) == 2 else ToolCallPart("pay")])


class Mcp(unittest.TestCase):
    def setUp(self):
        server = self.server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        server.methods, server.is_down = [], lambda _: False
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        self.addCleanup(server.shutdown)
        self.runner = self.enterContext(Runner(timeout=120))

    def start(self):
        @prism.agent
        async def main() -> str:
            tools = MCPToolset(f"http://127.0.0.1:{self.server.server_port}/mcp", id="shop")
            chat = Agent(
                FunctionModel(pay_twice), name="chat", toolsets=[tools], capabilities=[PrismDurability()]
            )
            output = (await chat.run("buy")).output
            await prism.receive.aio()
            return output

        return self.runner.start(main)

    def finish(self, agent):
        """Check that a replay contacts nothing, and that each of the two calls ran once."""
        self.runner.advance("1h")
        methods = list(self.server.methods)
        agent.replay()
        agent.send("bye")
        output = agent.result()
        self.assertEqual((self.server.methods, methods.count("tools/call")), (methods, 2))
        return output

    def test_an_outage_before_the_listing_is_retried(self):
        recovery = self.runner.now + 10
        self.server.is_down = lambda _: self.runner.now < recovery
        self.assertEqual(self.finish(self.start()), "paid paid")

    def test_an_outage_after_a_restart_in_mid_run_is_retried(self):
        recovery, methods = self.runner.now + 10, self.server.methods
        self.server.is_down = lambda _: "tools/list" in methods[:-1] and self.runner.now < recovery
        self.runner.crash_at("model.request")
        self.assertEqual(self.finish(self.start()), "paid paid")

    def test_a_call_without_an_answer_is_not_repeated_and_the_next_call_reconnects(self):
        self.server.is_down = lambda method: method == "tools/call" and self.server.methods.count(method) == 1
        self.assertEqual(self.finish(self.start()).count("paid"), 1)

    def test_a_broken_connection_does_not_fail_the_run_at_its_end(self):
        self.server.is_down = lambda method: method == "tools/call" and self.server.methods.count(method) == 2
        self.assertEqual(self.finish(self.start()).count("paid"), 1)
