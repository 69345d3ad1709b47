"""A stand-in for the APIs of OpenAI, Anthropic and Gemini. Usage: mock.py PORT [CERTIFICATE KEY]

It appends each call's key and its own count of tokens to ./served. A prompt that contains `garble` gets a reply that
is not JSON, and one that contains `slow` takes half a second. An agent that offers a shell is told to run ./command.
The reply to a prompt that contains `gated` waits until ./gate exists.
"""

import json
import os
import ssl
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

CACHED, OUTPUT = 4, 20


def chat(request, tokens):
    usage = {"prompt_tokens": tokens, "completion_tokens": OUTPUT, "total_tokens": tokens + OUTPUT,
             "prompt_tokens_details": {"cached_tokens": CACHED}}
    base = {"id": "c", "created": 1, "model": request["model"], "object": "chat.completion"}
    message = {"role": "assistant", "content": "hello"}
    if not request.get("stream"):
        return {**base, "choices": [{"index": 0, "message": message, "finish_reason": "stop"}], "usage": usage}
    base["object"] += ".chunk"
    events = [{**base, "choices": [{"index": 0, "delta": message, "finish_reason": None}]},
              {**base, "choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]}]
    if request.get("stream_options", {}).get("include_usage"):
        events.append({**base, "choices": [], "usage": usage})
    return [*events, "[DONE]"]


def responses(request, tokens):
    item = {"id": "m", "type": "message", "role": "assistant", "status": "completed",
            "content": [{"type": "output_text", "text": "hello", "annotations": []}]}
    if Path("command").exists():
        item = {"id": "f", "type": "function_call", "call_id": f"call_{time.time_ns()}", "name": "exec_command",
                "arguments": json.dumps({"cmd": Path("command").read_text()})}
    usage = {"input_tokens": tokens, "output_tokens": OUTPUT, "total_tokens": tokens + OUTPUT,
             "input_tokens_details": {"cached_tokens": CACHED}, "output_tokens_details": {"reasoning_tokens": 5}}
    started = {"id": "r", "object": "response", "created_at": 1, "model": request["model"], "output": [], "usage": None}
    done = {**started, "status": "completed", "output": [item], "usage": usage}
    if not request.get("stream"):
        return done
    return [{"type": "response.created", "response": started},
            {"type": "response.output_item.added", "output_index": 0, "item": item},
            {"type": "response.output_item.done", "output_index": 0, "item": item},
            {"type": "response.completed", "response": done}]


def embeddings(request, tokens):
    return {"object": "list", "model": request["model"], "usage": {"prompt_tokens": tokens, "total_tokens": tokens},
            "data": [{"object": "embedding", "index": 0, "embedding": [0.5] * 100_000}]}


def messages(request, tokens):
    usage = {"input_tokens": tokens - CACHED, "cache_read_input_tokens": CACHED, "output_tokens": OUTPUT}
    message = {"id": "m", "type": "message", "role": "assistant", "model": request["model"], "stop_reason": "end_turn",
               "content": [{"type": "text", "text": "hello"}], "usage": usage}
    if not request.get("stream"):
        return message
    return [{"type": "message_start", "message": {**message, "content": [], "usage": {**usage, "output_tokens": 1}}},
            {"type": "content_block_start", "index": 0, "content_block": {"type": "text", "text": ""}},
            {"type": "content_block_delta", "index": 0, "delta": {"type": "text_delta", "text": "hello"}},
            {"type": "content_block_stop", "index": 0},
            {"type": "message_delta", "delta": {"stop_reason": "end_turn"}, "usage": {"output_tokens": OUTPUT}},
            {"type": "message_stop"}]


def gemini(text, tokens, output=OUTPUT):
    usage = {"promptTokenCount": tokens, "cachedContentTokenCount": CACHED, "candidatesTokenCount": output - 5,
             "thoughtsTokenCount": 5, "totalTokenCount": tokens + output}
    return {"candidates": [{"content": {"role": "model", "parts": [{"text": text}]}}], "usageMetadata": usage}


ENDPOINTS = {
    "/chat/completions": chat,
    "/responses": responses,
    "/embeddings": embeddings,
    "/messages": messages,
    ":generateContent": lambda _, tokens: gemini("hello", tokens),
    ":streamGenerateContent": lambda _, tokens: [gemini("hel", tokens, 10), gemini("lo", tokens)],
}


class Model(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def do_GET(self):
        self.send_body(b'{"object": "list", "data": []}')

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if self.headers["Content-Encoding"] == "zstd":
            import zstandard

            body = zstandard.ZstdDecompressor().decompressobj().decompress(body)
        Path("last-request").write_bytes(body)
        path, tokens = self.path.partition("?")[0], 10 + len(body) // 100
        reply = next(make for end, make in ENDPOINTS.items() if path.endswith(end))(json.loads(body), tokens)
        keys = [self.headers[name] for name in ("Authorization", "x-api-key", "x-goog-api-key")]
        key = "+".join(key.removeprefix("Bearer ") for key in keys if key) or "no-key"
        with open("served", "a") as served:
            served.write(f"{key} {tokens} {0 if path.endswith('/embeddings') else OUTPUT}\n")
        time.sleep(0.5 * (b"slow" in body[:200]))
        while b"gated" in body[:200] and not Path("gate").exists():
            time.sleep(0.05)
        if b"garble" in body[:200]:
            self.send_body(b"<html>")
        elif isinstance(reply, list):
            self.send_events(reply)
        else:
            self.send_body(json.dumps(reply).encode())

    def send_body(self, body):
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def send_events(self, events):
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        for event in events:
            name = f"event: {event['type']}\n" if "type" in event else ""
            text = f"{name}data: {event if isinstance(event, str) else json.dumps(event)}\n\n".encode()
            self.wfile.write(b"%x\r\n%s\r\n" % (len(text), text))
        self.wfile.write(b"0\r\n\r\n")


ThreadingHTTPServer.request_queue_size = 256
server = ThreadingHTTPServer((os.environ.get("MOCK_ADDRESS", ""), int(sys.argv[1])), Model)
if sys.argv[2:]:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(*sys.argv[2:])
    server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
print("Listening on", server.server_port, flush=True)
server.serve_forever()
