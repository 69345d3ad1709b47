"""DBOS's side of the benchmark: a workflow that runs steps, behind a small HTTP server."""

import json
import os
import sys
import time
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, HTTPServer
from importlib.metadata import version
from typing import Any

import psycopg
from dbos import DBOS

DATABASE = "postgresql://postgres@127.0.0.1/steps"
RANDOM_TEXT = os.urandom(4096).hex()

# Without a Conductor key and OTLP, DBOS connects only to its database.
DBOS(config={"name": "steps", "system_database_url": DATABASE, "enable_otlp": False, "log_level": "WARNING"})


def unique_text(size: int) -> str:
    """Return a new text, without the time that so many random bytes would add to the step."""
    return f"{time.time_ns():016x}{RANDOM_TEXT[16:size]}"


@DBOS.step()
def empty() -> None:
    pass


@DBOS.step()
def result_2_kib() -> str:
    return unique_text(2048)


@DBOS.step()
def result_8_kib() -> str:
    return unique_text(8192)


@DBOS.workflow()
def run_steps(kind: str, steps: int) -> list[int]:
    step = globals()[kind]
    times = [time.time_ns()]
    for _ in range(steps):
        step()
        times.append(time.time_ns())
    return times


def query(statement: str, *parameters: object) -> Any:
    with psycopg.connect(DATABASE) as connection:
        return connection.execute(statement, parameters).fetchall()[0][0]


def describe() -> dict[str, str]:
    names = ("server_version", "fsync", "synchronous_commit")
    return {"version": version("dbos"), **{name: query("SELECT current_setting(%s)", name) for name in names}}


def workflows_with(steps: int) -> int:
    workflows = "SELECT 1 FROM dbos.operation_outputs GROUP BY workflow_uuid HAVING count(*) = %s"
    return int(query(f"SELECT count(*) FROM ({workflows}) AS workflows", steps))


FUNCTIONS: dict[str, Callable[..., object]] = {
    "/describe": describe,
    "/run_steps": run_steps,
    "/workflows_with": workflows_with,
}


class CallHandler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        arguments = json.loads(self.rfile.read(int(self.headers["content-length"])))
        body = json.dumps(FUNCTIONS[self.path](**arguments)).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


DBOS.launch()
HTTPServer(("127.0.0.1", int(sys.argv[1])), CallHandler).serve_forever()
