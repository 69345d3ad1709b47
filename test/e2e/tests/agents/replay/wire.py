"""Enough HTTP to relay an agent's calls, and a client for the server's API."""

import asyncio
import json
import os
import re
import time
import urllib.error
import urllib.request

RETRIES_MAX = 50


async def read_message(reader):
    """Returns the path of a request or the status of a response, its JSON body and its bytes."""
    head = await reader.readuntil(b"\r\n\r\n")
    body = await reader.readexactly(int(re.search(rb"(?i)content-length: *(\d+)", head)[1]))
    return head.split()[1].decode(), json.loads(body), head + body


def response(value):
    body = json.dumps(value)
    return f"HTTP/1.1 200 OK\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def _fetch(method, path, body, retries=RETRIES_MAX):
    headers = {"Authorization": f"Bearer {os.environ['TOKEN']}", "Content-Type": "application/json"}
    content = None if body is None else json.dumps(body).encode()
    request = urllib.request.Request(
        f"{os.environ['API']}/api/v1/agents/{path}", content, headers, method=method
    )
    try:
        with urllib.request.urlopen(request, timeout=120) as reply:
            text = reply.read().decode()
            return json.loads(text) if reply.headers.get_content_subtype() == "json" else text
    except urllib.error.HTTPError as error:
        text = error.read().decode()
        refusal = json.loads(text) if error.headers.get_content_subtype().endswith("json") else {}
        # A call can race with the start that declares the agent's methods. Real clients repeat it.
        if retries and refusal.get("reason") == "overloaded" and refusal.get("outcome") == "not_applied":
            time.sleep(0.05)
            return _fetch(method, path, body, retries - 1)
        raise RuntimeError(f"{method} {path}: {text}") from None


async def api(method, path, body=None):
    return await asyncio.to_thread(_fetch, method, path, body)
