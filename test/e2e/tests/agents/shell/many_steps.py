"""Runs or replays steps whose results are their numbers. Usage: many_steps.py COUNT

The shell client starts a process for each call, which takes minutes for a long journal on a busy machine.
"""

import json
import os
import socket
import sys
from typing import Any


def call(route: str, **fields: Any) -> Any:
    body = json.dumps(fields)
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(os.environ["PRISM_AGENT_SOCKET"])
        head = f"POST /v1/{route} HTTP/1.0\r\nHost: agent\r\nContent-Length: {len(body)}"
        connection.sendall(f"{head}\r\n\r\n{body}".encode())
        return json.loads(connection.makefile("rb").read().partition(b"\r\n\r\n")[2])


for number in range(int(sys.argv[1])):
    step = call("step", name=f"step-{number}", token="only", skippable=False)
    if step["state"] == "RUNNING":
        with open("/outside/effects", "a") as effects:
            print(os.environ["PRISM_AGENT"], file=effects)
        step = call("finish", name=f"step-{number}", result=number)
    assert step["result"] == number, step
