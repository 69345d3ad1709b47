"""Tests the OpenAI Agents SDK with an MCP server in a child process."""

# needs: frameworks

import sys
import tempfile
from pathlib import Path

import mcp  # noqa: F401  It keeps the current stderr for its children, which must not be a test's buffer.
from openai_agents_case import AdapterCase, call, text

from prism.openai_agents import tool_policy

# The server logs its starts and calls. It exits at once while the file `down` exists, and removes that file.
SERVER = """
import json, os, sys

def log(line):
    with open("log", "a") as file:
        print(line, file=file)

log("start")
if os.path.exists("down"):
    sys.exit(os.remove("down"))
for request in map(json.loads, sys.stdin):
    reply, given = {"error": {"code": -32601, "message": "no such method"}}, request.get("params")
    if request["method"] == "initialize":
        info = {"serverInfo": {"name": "shop", "version": "1"}, "capabilities": {"tools": {}}}
        reply = {"result": {"protocolVersion": given["protocolVersion"], **info}}
    elif request["method"] == "tools/list":
        reply = {"result": {"tools": [{"name": "pay", "inputSchema": {"type": "object"}}]}}
    elif request["method"] == "prompts/get":
        reply = {"result": {"description": given["name"], "messages": []}}
    elif request["method"] == "tools/call":
        log("pay")
        if given["arguments"]["item"] == "bomb":
            sys.exit()
        reply = {"result": {"content": [{"type": "text", "text": "receipt-1"}]}}
    if "id" in request:
        print(json.dumps({"jsonrpc": "2.0", "id": request["id"], **reply}), flush=True)
"""


class Mcp(AdapterCase):
    def setUp(self):
        super().setUp()
        directory = tempfile.TemporaryDirectory()
        self.addCleanup(directory.cleanup)
        self.directory = Path(directory.name)

    def shop(self):
        from agents.mcp import MCPServerStdio

        return MCPServerStdio({"command": sys.executable, "args": ["-c", SERVER], "cwd": self.directory})

    async def buy(self, shop=None):
        async with shop or self.shop() as server:
            return await self.answer(self.agent(mcp_servers=[server]))

    def log(self):
        return (self.directory / "log").read_text().split()

    def test_a_replay_does_not_connect(self):
        self.assertEqual(self.replayed(self.buy, call("pay"), text()), "Done.")
        self.assertEqual(self.log(), ["start", "pay"])
        self.assertIn("receipt-1", self.server.requests[-1].body)

    def test_a_server_that_is_down_is_tried_again(self):
        (self.directory / "down").touch()
        self.assertEqual(self.replayed(self.buy, call("pay"), text()), "Done.")
        self.assertEqual(self.log(), ["start", "start", "pay"])

    def test_a_server_that_dies_in_a_call_is_restarted_and_the_call_is_not_repeated(self):
        self.assertEqual(self.replayed(self.buy, call("pay", "bomb"), text()), "Done.")
        self.assertEqual(self.log(), ["start", "pay", "start"])

    def test_a_crash_in_a_call_parks_the_agent(self):
        self.runner.crash_at("tool", when="during")
        self.assertEqual(self.start(self.buy, call("pay")).wait(), "PARKED")

    def test_a_policy_lets_a_crash_repeat_a_call(self):
        self.runner.crash_at("tool", when="during")
        safe = tool_policy("pay", on_crash="retry")
        self.assertEqual(self.replayed(lambda: self.buy(safe(self.shop())), call("pay"), text()), "Done.")
        self.assertEqual(self.log().count("pay"), 2)

    def test_the_programs_own_requests_are_steps(self):
        async def run():
            async with self.shop() as server:
                await server.call_tool("pay", {"item": "pen"})
                return (await server.get_prompt("greet")).description

        self.assertEqual((self.replayed(run), self.log()), ("greet", ["start", "pay"]))
