"""A scripted server for OpenAI's Chat Completions and Responses APIs, on loopback."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple

import mock_responses

Json = dict[str, Any]
_USAGE = {"prompt_tokens": 7, "completion_tokens": 3, "total_tokens": 10}
_UNSCRIPTED = {"status": 400, "code": "unscripted_request"}


class Request(NamedTuple):
    """A request's body, and the time at which it arrived."""

    body: str
    time: float


class MockModel(ThreadingHTTPServer):
    """Answers each request with the next response of its script. Use it in a `with` block."""

    def __init__(self, clock: Callable[[], float]) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.url = f"http://127.0.0.1:{self.server_port}/v1"
        self.requests: list[Request] = []
        self._clock, self._lock, self._count = clock, threading.Lock(), 0
        self._script: list[Json] = []
        threading.Thread(target=self.serve_forever, args=(0.01,), daemon=True).start()

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()

    def load(self, script: list[Json]) -> None:
        """Replace the script, and forget the requests."""
        self._script = [response for response in script for _ in range(response.get("times", 1))]
        self.requests = []

    def take(self, body: str) -> tuple[int, Json]:
        """Record a request. Return its number and its response."""
        with self._lock:
            self.requests.append(Request(body, self._clock()))
            self._count += 1
            return self._count, self._script.pop(0) if self._script else _UNSCRIPTED


class _Handler(BaseHTTPRequestHandler):
    server: MockModel

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        number, response = self.server.take(body)
        if response.get("disconnect"):
            return
        if status := response.get("status"):
            error = {"message": "scripted", "type": response.get("code"), "code": response.get("code")}
            self._send(status, json.dumps({"error": error}), response.get("headers", {}))
        elif self.path.endswith("/responses"):
            self._send(200, *mock_responses.render(number, response, json.loads(body).get("stream")))
        elif json.loads(body).get("stream"):
            chunks = [*map(json.dumps, _chunks(_completion(number, response)))]
            endings = {None: [*chunks[1:], "[DONE]"], "early": [], "unmarked": chunks[1:], "bare": ["[DONE]"]}
            events = [chunks[0], *endings[response.get("ends")]]
            text = "".join(f"data: {event}\n\n" for event in events)
            self._send(200, text, {"Content-Type": "text/event-stream"})
        else:
            self._send(200, json.dumps(_completion(number, response)), {})

    def _send(self, status: int, text: str, headers: Json) -> None:
        self.send_response(status)
        defaults = {"Content-Type": "application/json", "Content-Length": str(len(text.encode()))}
        for name, value in {**defaults, **headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_: Any) -> None:
        pass


def _completion(number: int, response: Json) -> Json:
    message: Json = {"role": "assistant", "content": response.get("text")}
    for index, call in enumerate(response.get("calls", ())):
        function = {"name": call["tool"], "arguments": json.dumps({"item": call["item"]})}
        entry = {"index": index, "id": f"call_{number}_{index}", "type": "function", "function": function}
        message.setdefault("tool_calls", []).append(entry)
    choice = {
        "index": 0,
        "message": message,
        "finish_reason": "tool_calls" if "calls" in response else "stop",
    }
    header = {"id": f"chat_{number}", "object": "chat.completion", "created": 1_700_000_000, "model": "mock"}
    return {**header, "choices": [choice], "usage": _USAGE}


def _chunks(completion: Json) -> list[Json]:
    choice = completion["choices"][0]
    header = {**completion, "object": "chat.completion.chunk", "usage": None}
    return [
        {**header, "choices": [{"index": 0, "delta": choice["message"], "finish_reason": None}]},
        {**header, "choices": [{"index": 0, "delta": {}, "finish_reason": choice["finish_reason"]}]},
        {**header, "choices": [], "usage": _USAGE},
    ]
