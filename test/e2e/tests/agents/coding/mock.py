"""A scripted model for Codex, at OpenAI's Responses API. Usage: mock.py PORT

It runs the command in the last `run: COMMAND` of the conversation until that command has a result, so it repeats
an interrupted command as a careless model would. It then answers with the number of different commands so far.
"""

import json
import re
import sys
import uuid
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def next_item(history):
    commands, has_result = [], False
    for item in history:
        if item.get("role") == "user":
            text = "\n".join(part.get("text", "") for part in item["content"])
            if found := re.findall(r"^run: (.*)", text, re.MULTILINE):
                commands, has_result = commands + found, False
        has_result |= item.get("type") == "function_call_output"
    if commands and not has_result:
        command = commands[-1].replace("\\n", "\n")
        arguments = json.dumps({"cmd": command, "yield_time_ms": 30_000, "login": False})
        return {"type": "function_call", "call_id": uuid.uuid4().hex, "name": "exec_command", "arguments": arguments}
    content = [{"type": "output_text", "text": f"Commands so far: {len(set(commands))}", "annotations": []}]
    return {"type": "message", "role": "assistant", "status": "completed", "content": content}


def events(item):
    item["id"] = uuid.uuid4().hex
    response = {"id": "r", "object": "response", "model": "gpt-5", "output": []}
    usage = {"input_tokens": 10, "output_tokens": 10, "total_tokens": 20}
    yield {"type": "response.created", "response": response}
    yield {"type": "response.output_item.added", "output_index": 0, "item": {**item, "content": []}}
    for part in item.get("content", []):
        yield {"type": "response.output_text.delta", "item_id": item["id"], "delta": part["text"]}
    yield {"type": "response.output_item.done", "output_index": 0, "item": item}
    yield {"type": "response.completed", "response": {**response, "output": [item], "usage": usage}}


class Model(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        # This status makes Codex use HTTP instead of a WebSocket.
        self.send_body(426, "text/plain", b"")

    def do_POST(self):
        history = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["input"]
        lines = (f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in events(next_item(history)))
        self.send_body(200, "text/event-stream", "".join(lines).encode())

    def send_body(self, status, content_type, body):
        self.send_response(status)
        self.send_header("Content-Type", content_type)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


server = ThreadingHTTPServer(("", int(sys.argv[1])), Model)
print("Listening on", server.server_port, flush=True)
server.serve_forever()
