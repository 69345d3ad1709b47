"""A scripted chat-completions endpoint on loopback. It prints the first line of each prompt."""

import json
import re
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from typing import Any


def answer(prompt: str, tools: list[Any]) -> dict[str, Any]:
    """Call every offered tool, list questions if asked to, and otherwise quote the prompt."""
    if tools:
        names = [tool["function"]["name"] for tool in tools]
        calls = [
            {"id": name, "type": "function", "function": {"name": name, "arguments": "{}"}} for name in names
        ]
        return {"tool_calls": calls}
    if asked := re.match(r"List (\d) questions about (.*),", prompt):
        return {"content": "\n".join(f"Question {n + 1} about {asked[2]}?" for n in range(int(asked[1])))}
    return {"content": f"Reply to: {prompt}"}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        last = request["messages"][-1]
        prompt = last["content"].partition("\n")[0]
        print(prompt, flush=True)
        tools = request.get("tools", []) if last["role"] == "user" else []
        message = {"role": "assistant", **answer(prompt, tools)}
        reply = {
            "id": "stand-in",
            "object": "chat.completion",
            "created": 0,
            "model": request["model"],
            "choices": [{"index": 0, "message": message, "finish_reason": "tool_calls" if tools else "stop"}],
            "usage": {"prompt_tokens": 6, "completion_tokens": 4, "total_tokens": 10},
        }
        body = json.dumps(reply).encode()
        self.send_response_only(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


with HTTPServer(("127.0.0.1", int(sys.argv[1]) if sys.argv[1:] else 8399), Handler) as server:
    print(f"Listening on port {server.server_port}", file=sys.stderr)
    server.serve_forever()
