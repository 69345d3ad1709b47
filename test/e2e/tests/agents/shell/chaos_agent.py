"""The chaos test's agent. It uses raw sockets because importing an HTTP client would double its start time."""

import json
import os
import socket
import sys
import time


class Connection:
    def __init__(self, family, address):
        self.socket = socket.socket(family)
        self.socket.connect(address)
        self.replies = self.socket.makefile("rb")

    def post(self, path, body):
        text = json.dumps(body)
        self.socket.sendall(f"POST {path} HTTP/1.1\r\nHost: test\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())
        length = 0
        while line := self.replies.readline().strip().lower():
            if line.startswith(b"content-length:"):
                length = int(line.split(b":")[1])
        reply = self.replies.read(length)
        if not reply or len(reply) < length:
            raise ConnectionResetError
        return json.loads(reply)


def call(path, **body):
    global prism
    for _ in range(600):
        try:
            prism = prism or Connection(socket.AF_UNIX, os.environ["PRISM_AGENT_SOCKET"])
            reply = prism.post(f"/v1/{path}", body)
            if "retryable" not in reply:
                return reply
            if not reply["retryable"]:
                sys.exit(f"{path}: {reply}")
        except OSError:
            prism = None
        time.sleep(0.2)
    sys.exit(f"{path}: no answer")


prism = None
outside = Connection(socket.AF_INET, ("host.prism.internal", 9000))
for number in range(int(sys.argv[1])):
    name = str(number)
    step = call("step", name=name, token="only", on_crash="retry", max_attempts=100)
    if step["state"] != "RUNNING":
        continue
    if number % 4 == 0:
        with open("/agent/steps", "a") as file:
            print(number, file=file)
    key = step["effect_key"]
    receipt = outside.post("/effect", key)
    call("finish", name=name, attempt=step["attempt"], effect_key=key, result=receipt)
    outside.post("/recorded", key)
