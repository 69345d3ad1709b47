"""An A2A server on loopback whose faults a test controls. Unless told to, it does not deduplicate."""

import json
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from prism.a2a.protocol import IDEMPOTENT_MESSAGES

# Faults: close the connection before or after handling the request.
DROP_BEFORE, DROP_AFTER = "drop before", "drop after"


class MockPeer:
    """`faults` has a list for each method, or `card`. An entry is a drop, or a status, body and headers."""

    def __init__(self, *, deduplicates=False, lists=True, state="COMPLETED"):
        self.deduplicates, self.lists, self.state = deduplicates, lists, state
        self.messages, self.requests, self.tasks, self.faults = [], [], {}, {}
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), _Handler)
        self._server.peer = self
        self.origin = f"http://127.0.0.1:{self._server.server_port}"
        self.url = self.card_url = f"{self.origin}/agent"
        threading.Thread(target=self._server.serve_forever, args=(0.005,), daemon=True).start()

    def close(self):
        self._server.shutdown()
        self._server.server_close()

    def count(self, method):
        return sum(name == method for name, _ in self.requests)

    def serve(self, method, params):
        if method == "card":
            offer = {"url": self.card_url, "protocolBinding": "JSONRPC", "protocolVersion": "1.0"}
            extensions = [{"uri": IDEMPOTENT_MESSAGES}] if self.deduplicates else []
            return {"supportedInterfaces": [offer], "capabilities": {"extensions": extensions}}
        if method == "SendMessage":
            return {"result": self._receive(params["message"])}
        if method == "ListTasks" and self.lists:
            # One task a page, oldest first.
            index, tasks = int(params.get("pageToken", 0)), list(self.tasks.values())
            token = str(index + 1) if index + 1 < len(tasks) else ""
            return {"result": {"tasks": tasks[index : index + 1], "nextPageToken": token}}
        if params.get("id") not in self.tasks:
            return {"error": {"code": -32601 if method == "ListTasks" else -32001, "message": "unknown"}}
        task = self.tasks[params["id"]]
        if method == "CancelTask":
            task["status"] = {"state": "TASK_STATE_CANCELED"}
        return {"result": task}

    def _receive(self, message):
        for task in self.tasks.values():
            if self.deduplicates and message in task["history"]:
                return {"task": task}
        self.messages.append(message)
        if self.state is None:
            return {"message": {"contextId": "c", "parts": [{"text": "direct"}]}}
        name = message.get("taskId") or f"t{len(self.tasks) + 1}"
        status = {
            "state": f"TASK_STATE_{self.state}",
            "message": {"messageId": "s", "parts": [{"text": "why"}]},
        }
        artifacts = [{"parts": [{"text": "do"}, {"text": "ne"}]}, {"parts": [{"data": {"n": 2**60 + 1}}]}]
        task = {"id": name, "contextId": "c", "status": status, "artifacts": artifacts, "history": []}
        self.tasks.setdefault(name, task)["history"].append(message)
        return {"task": self.tasks[name]}


class _Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self._answer("card", {})

    def do_POST(self):
        call = json.loads(self.rfile.read(int(self.headers["content-length"])))
        self._answer(call["method"], call["params"])

    def _answer(self, method, params):
        peer = self.server.peer
        peer.requests.append((method, self.headers.get("authorization")))
        fault = peer.faults[method].pop(0) if peer.faults.get(method) else None
        if fault == DROP_AFTER:
            peer.serve(method, params)
        if fault in (DROP_BEFORE, DROP_AFTER):
            return
        status, body, headers = fault or (200, peer.serve(method, params), {})
        content = body if isinstance(body, bytes) else json.dumps(body).encode()
        self.send_response(status)
        for name, value in {"content-length": len(content), **headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, *_):
        pass
