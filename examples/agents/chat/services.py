"""Stand-ins for a model and a shop, on loopback. Prints each order that the shop receives."""

import json
import sys
import time
from collections.abc import Iterator
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

WORD_SECONDS = 0.1


def deltas(messages: list[Any]) -> Iterator[Any]:
    """Order an item or count if asked to, and otherwise quote the prompt and the last message."""
    last = messages[-1]
    verb, _, rest = last["content"].partition(" ")
    if last["role"] == "user" and verb == "order":
        function = {"name": "order", "arguments": json.dumps({"item": rest})}
        yield {"tool_calls": [{"index": 0, "id": f"call-{len(messages)}", "function": function}]}
        return
    if last["role"] == "user" and verb == "count":
        words = [str(number) for number in range(1, 301)]
    else:
        words = f"My prompt is: {messages[0]['content']} The last message was: {last['content']}".split()
    for index, word in enumerate(words):
        yield {"content": f" {word}" if index else word}


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(200)
        if self.path == "/orders":
            print("order", self.headers["Idempotency-Key"], json.dumps(request["item"]), flush=True)
            self.end_headers()
            return
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        # The stop button closes the connection.
        with suppress(ConnectionError):
            for delta in deltas(request["messages"]):
                self.wfile.write(f"data: {json.dumps({'choices': [{'delta': delta}]})}\n\n".encode())
                time.sleep(WORD_SECONDS)
            self.wfile.write(b'data: {"choices": [{"delta": {}, "finish_reason": "stop"}]}\n\n')
            self.wfile.write(b"data: [DONE]\n\n")


with ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1]) if sys.argv[1:] else 8399), Handler) as server:
    print(f"Listening on port {server.server_port}", file=sys.stderr)
    server.serve_forever()
