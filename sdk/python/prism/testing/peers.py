"""Stand-ins for the agents that a program calls over A2A."""

from __future__ import annotations

import json
import threading
from collections.abc import Callable
from typing import Any, NamedTuple, Optional

from .._json import dumps
from ..a2a.network import HttpRequest, HttpResponse, PeerNetwork
from ..a2a.peer import CARD_PATH
from ..a2a.protocol import IDEMPOTENT_MESSAGES
from ..agents.session import Json
from ..errors import describe
from .errors import Unsupported

_ACTIVE = ("TASK_STATE_WORKING", "TASK_STATE_INPUT_REQUIRED")


class A2AMessage(NamedTuple):
    """A message that a stub has received. `body` is the text or data of its first part."""

    body: Any
    task: str
    context: str
    parts: list[Json]
    metadata: Optional[Json]


class InputRequired(NamedTuple):
    """A stub returns this to ask a question. The answer arrives as the task's next message."""

    question: object


class A2AStub:
    """An A2A server that handles each message once. `cancelled` lists the IDs of cancelled tasks."""

    def __init__(self, url: str, function: Callable[[A2AMessage], object]) -> None:
        self.messages: list[A2AMessage] = []
        self.cancelled: list[str] = []
        self._url, self._function, self._lock = url, function, threading.RLock()
        self._tasks: dict[str, Json] = {}
        self._updates = 0

    def finish(self, task: str, result: object) -> None:
        """Give an active task a result, an `InputRequired`, or an exception that fails it."""
        with self._lock:
            if self._tasks[task]["status"]["state"] not in _ACTIVE:
                raise ValueError(f"{task} has already finished")
            if isinstance(result, Exception):
                self._update(task, "FAILED", describe(result))
            elif isinstance(result, InputRequired):
                self._update(task, "INPUT_REQUIRED", result.question)
            else:
                self._tasks[task]["artifacts"] = [{"artifactId": "result", "parts": _parts(result)}]
                self._update(task, "COMPLETED")

    def _update(self, task: str, state: str, body: object = None) -> None:
        self._updates += 1
        message = {"messageId": f"status-{self._updates}", "parts": _parts(body)}
        self._tasks[task]["status"] = {"state": f"TASK_STATE_{state}", "message": message}

    def _exchange(self, request: HttpRequest) -> HttpResponse:
        if request.body is None:
            offer = {"url": self._url, "protocolBinding": "JSONRPC", "protocolVersion": "1.0"}
            extensions = [{"uri": IDEMPOTENT_MESSAGES}]
            card = {"supportedInterfaces": [offer], "capabilities": {"extensions": extensions}}
            return HttpResponse(200, dumps(card))
        call = json.loads(request.body)
        with self._lock:
            return HttpResponse(200, dumps(self._serve(call["method"], call["params"])))

    def _serve(self, method: str, params: Json) -> Json:
        if method == "ListTasks":
            return {"result": {"tasks": list(self._tasks.values())}}
        message = params.get("message", {})
        for task in self._tasks.values():
            if message in task["history"]:
                return {"result": {"task": task}}
        name = params.get("id") or message.get("taskId") or self._create(message.get("contextId"))
        if name not in self._tasks:
            return {"error": {"code": -32001, "message": f"task {name} was not found"}}
        task = self._tasks[name]
        if method != "GetTask" and task["status"]["state"] not in _ACTIVE:
            return {
                "error": {"code": -32002 if method == "CancelTask" else -32004, "message": "it has finished"}
            }
        if method == "CancelTask":
            self.cancelled.append(name)
            self._update(name, "CANCELED")
        if method == "SendMessage":
            self._receive(task, message)
        return {"result": {"task": task} if method == "SendMessage" else task}

    def _create(self, context: str | None) -> str:
        name = f"task-{len(self._tasks) + 1}"
        self._tasks[name] = {"id": name, "contextId": context or f"context-of-{name}", "history": []}
        self._update(name, "WORKING")
        return name

    def _receive(self, task: Json, message: Json) -> None:
        task["history"].append(message)
        parts = message["parts"]
        body = parts[0].get("text", parts[0].get("data"))
        self.messages.append(A2AMessage(body, task["id"], task["contextId"], parts, message.get("metadata")))
        self._update(task["id"], "WORKING")
        try:
            result = self._function(self.messages[-1])
        except AssertionError:
            raise
        except Exception as error:
            result = error
        if result is not None:
            self.finish(task["id"], result)


def _parts(body: object) -> list[Json]:
    return [] if body is None else [{"text" if isinstance(body, str) else "data": json.loads(dumps(body))}]


class StubNetwork(PeerNetwork):
    """Routes requests to stubs, on the simulated clock. `report` passes an error to the test."""

    def __init__(self, clock: Callable[[], float], report: Callable[[Exception], object]) -> None:
        self._clock, self._report = clock, report
        self.servers: dict[str, Callable[[HttpRequest], HttpResponse]] = {}

    def add(self, url: str, function: Callable[[A2AMessage], object]) -> A2AStub:
        url = url.removesuffix(CARD_PATH).rstrip("/")
        stub = A2AStub(url, function)
        self.servers[url] = stub._exchange
        return stub

    def now(self) -> float:
        return self._clock()

    def exchange(self, request: HttpRequest) -> HttpResponse:
        known = [url for url in self.servers if f"{request.url}/".startswith(f"{url}/")]
        try:
            if not known:
                url = request.url.removesuffix(CARD_PATH)
                raise Unsupported(f"the runner calls no other agent; call runner.stub_a2a({url!r}, ...)")
            return self.servers[max(known, key=len)](request)
        except (AssertionError, Unsupported) as error:
            self._report(error)
            raise
