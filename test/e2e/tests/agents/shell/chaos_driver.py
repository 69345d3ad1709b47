"""Runs the chaos test's agents and is the outside server that receives their effects."""

import http.client
import json
import os
import random
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

AGENTS, AT_ONCE, STEPS, KILLS = map(int, sys.argv[1:])
EFFECTS_PER_KILL = AGENTS * STEPS // (KILLS + 1)
PATIENCE_SECONDS = 300
SPEC = {
    "command": ["/usr/bin/python3", "-ISc", Path("chaos_agent.py").read_text(), str(STEPS), "chaos-agent-of", os.getcwd()],
    "network": ["host.prism.internal:9000"],
    "resources": {"memory": "64Mi"},
}


class Effects:
    """Counts requests by key. Holds replies while a kill is overdue, so that every kill hits running agents."""

    def __init__(self):
        self.changed = threading.Condition()
        self.counts = {}
        self.recorded = set()
        self.repeated_after_record = []
        self.limit = EFFECTS_PER_KILL

    def receive(self, key):
        with self.changed:
            if key in self.recorded:
                self.repeated_after_record.append(key)
            count = self.counts[key] = self.counts.get(key, 0) + 1
            self.changed.notify_all()
            number = len(self.counts)
            if count == 1 and number % EFFECTS_PER_KILL == 0:
                # This step makes a kill due, and stays open through it.
                number += EFFECTS_PER_KILL
            self.changed.wait_for(lambda: number < self.limit, PATIENCE_SECONDS)
            return count

    def advance(self, due, limit):
        with self.changed:
            self.limit = limit
            self.changed.notify_all()
            assert self.changed.wait_for(lambda: len(self.counts) >= due, PATIENCE_SECONDS), "the agents are stuck"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    wbufsize = -1

    def do_POST(self):
        key = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        record = effects.receive if self.path == "/effect" else effects.recorded.add
        self.reply(json.dumps(record(key)))

    def do_GET(self):
        if self.path.startswith("/await-kill/"):
            due = int(self.path.split("/")[2]) * EFFECTS_PER_KILL
            effects.advance(due, due + EFFECTS_PER_KILL // 2)
        elif self.path == "/kills-done":
            effects.advance(0, float("inf"))
        self.reply(f"{self.path}: {len(effects.counts)} keys after {time.monotonic() - started:.0f} s\n")

    def reply(self, text):
        self.wfile.write(f"HTTP/1.1 200 OK\r\nContent-Length: {len(text)}\r\n\r\n{text}".encode())


class Server(ThreadingHTTPServer):
    request_queue_size = 1024

    def handle_error(self, *request):
        if not isinstance(sys.exc_info()[1], ConnectionError):
            super().handle_error(*request)


def api(path, method="GET", body=None):
    """Asks any server, and asks again during an outage."""
    headers = {"Authorization": f"Bearer {os.environ['TOKEN']}", "Content-Type": "application/json"}
    for _ in range(300):
        try:
            with closing(http.client.HTTPConnection("127.0.0.1", random.randint(8001, 8003), timeout=60)) as server:
                server.request(method, f"/api/v1/agents/{path}", body, headers)
                response = server.getresponse()
                answer = response.read()
            if response.status < 300:
                return answer
            assert response.status in (429, 502, 503, 504), (path, response.status, answer)
        except (OSError, http.client.HTTPException) as error:
            answer = error
        time.sleep(0.3)
    raise TimeoutError(path, answer)


def run_agent(name):
    view = json.loads(api(name, "PUT", json.dumps({"agent": name, **SPEC})))["agent"]
    deadline = time.monotonic() + PATIENCE_SECONDS
    while view["state"] != "COMPLETED":
        assert view["state"] in ("PENDING", "RUNNING", "WAITING") and time.monotonic() < deadline, view
        view = json.loads(api(f"{name}?wait=20s"))


def check_agent(name):
    steps = json.loads(api(f"{name}/steps?limit={STEPS}"))["items"]
    assert len(steps) == STEPS, (name, steps)
    for step in steps:
        # The journal has the reply to the key's last request, and counted every repeat as an attempt.
        assert step["result"] == effects.counts[step["effect_key"]] <= step["attempt"], (name, step)
    written = api(f"{name}/files?path=steps")
    assert list(map(int, written.split())) == list(range(0, STEPS, 4)), (name, written)


def for_all_agents(action):
    def run_or_exit(number):
        try:
            action(f"agent-{number}")
        except Exception:
            traceback.print_exc()
            os._exit(1)

    with ThreadPoolExecutor(AT_ONCE) as pool:
        pool.map(run_or_exit, range(AGENTS))


effects, started = Effects(), time.monotonic()
threading.Thread(target=Server(("127.0.0.1", 9000), Handler).serve_forever, daemon=True).start()
for_all_agents(run_agent)
for_all_agents(check_agent)
repeats = sum(effects.counts.values()) - len(effects.counts)
print(f"{AGENTS} agents completed through {KILLS} kills: {len(effects.counts)} effect keys, {repeats} repeats of open steps")
assert len(effects.counts) == AGENTS * STEPS
assert repeats or not KILLS, "no kill fell between an effect and its record"
assert not effects.repeated_after_record, effects.repeated_after_record
