"""Streams chat completions from inside a sandbox.

stream_client.py time SAMPLES PORT...   prints each port's median time to the first token, in milliseconds
stream_client.py hold STREAMS PORT      opens that many streams, creates ./open and waits
"""

import json
import resource
import signal
import statistics
import sys
import time
from http.client import HTTPConnection, HTTPResponse
from pathlib import Path

HEADERS = {"Content-Type": "application/json", "Authorization": "Bearer sk-benchmark-0123456789"}
WARM_UP = 20


def first_token(connection: HTTPConnection, word: str) -> HTTPResponse:
    message = {"role": "user", "content": word * 400}
    body = {"model": "gpt-4o", "stream": True, "max_tokens": 100, "messages": [message]}
    connection.request("POST", "/v1/chat/completions", json.dumps(body).encode(), HEADERS)
    response = connection.getresponse()
    if response.status != 200 or not any(b'"token"' in line for line in response):
        sys.exit(f"port {connection.port} sent no token: {response.status} {response.read()!r}")
    return response


def main() -> None:
    mode, count, ports = sys.argv[1], int(sys.argv[2]), [int(port) for port in sys.argv[3:]]
    if mode == "hold":
        limit = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
        connections = [HTTPConnection("host.prism.internal", ports[0]) for _ in range(count)]
        streams = [first_token(connection, "hold ") for connection in connections]
        Path("open").write_text(str(len(streams)))
        signal.pause()
    sides = [(HTTPConnection("host.prism.internal", port), list[float]()) for port in ports]
    for sample in range(WARM_UP + count):
        first = sample % len(sides)
        for connection, times in sides[first:] + sides[:first]:
            start = time.perf_counter()
            response = first_token(connection, "word ")
            times.append(time.perf_counter() - start)
            response.read()
            # A proxy's work after one call must not delay the next side.
            time.sleep(0.02)
    print(json.dumps([statistics.median(times[WARM_UP:]) * 1000 for _, times in sides]))


main()
