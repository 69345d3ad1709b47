"""A guest book that keeps notes in PostgreSQL and counts visits in Redis. Needs only Python and `psql`."""

import json
import os
import socket
import subprocess
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

MAX_NOTE_BYTES = 100_000
TIMEOUT_SECONDS = 30


def query(sql: str, **variables: str) -> str:
    """Runs SQL in which `:'name'` stands for a safely quoted variable."""
    command = ["psql", "--no-align", "--tuples-only", "--set=ON_ERROR_STOP=1"]
    command += [f"--set={name}={value}" for name, value in variables.items()]
    return subprocess.check_output(command, input=sql, encoding="utf-8", timeout=TIMEOUT_SECONDS)


def count_visit() -> int:
    with socket.create_connection(("redis", 6379), TIMEOUT_SECONDS) as redis, redis.makefile() as replies:
        redis.sendall(b"INCR visits\r\n")
        return int(replies.readline().removeprefix(":"))


class GuestBook(BaseHTTPRequestHandler):
    timeout = TIMEOUT_SECONDS

    def do_GET(self) -> None:
        if self.path == "/healthz":
            self.reply(HTTPStatus.OK, "ok")
            return
        notes = json.loads(query("SELECT coalesce(json_agg(body ORDER BY id), '[]') FROM notes"))
        self.reply(HTTPStatus.OK, {"greeting": os.environ["GREETING"], "visits": count_visit(), "notes": notes})

    def do_POST(self) -> None:
        length = int(self.headers.get("Content-Length", "0"))
        if not 0 < length <= MAX_NOTE_BYTES:
            self.reply(HTTPStatus.BAD_REQUEST, f"a note must have 1 to {MAX_NOTE_BYTES} bytes")
            return
        note = self.rfile.read(length).decode(errors="replace").replace("\0", "")
        query("INSERT INTO notes (body) VALUES (:'note')", note=note)
        self.reply(HTTPStatus.CREATED, "saved")

    def reply(self, status: HTTPStatus, value: object) -> None:
        body = f"{json.dumps(value)}\n".encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


if __name__ == "__main__":
    ThreadingHTTPServer(("", 8000), GuestBook).serve_forever()
