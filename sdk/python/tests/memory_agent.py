"""Connects the SDK to the journal of `prism.testing` in real time, with replies that overtake each other.

The runner hides the races that these tests are about. Each `run` is a new version of one program.
"""

import json
import random
import threading
import time
from unittest import mock

import prism
from prism._dual import block, pause
from prism.agents.program import drive
from prism.agents.scope import Scope
from prism.agents.session import Session
from prism.testing import api, recovery
from prism.testing.cluster import Cluster
from prism.testing.records import AgentRecord


class MemoryAgent:
    def __init__(self, seed=0):
        forks = mock.Mock(**{"refusal_after_adoption.return_value": None})
        self.cluster, self.calls = Cluster(forks=forks), []
        self.record = self.cluster.agents["main"] = AgentRecord(self.cluster, "main", None)
        self.steps = self.record.steps
        self.features = ["replay"]
        # Ends every sleep at once, as if the process had been stopped for that long.
        self.skips_time = False
        # Set by a call that prevents an idle stop.
        self.kept_awake = threading.Event()
        self._random, self._lock = random.Random(seed), threading.Lock()

    def run(self, main):
        self.calls.clear()
        recovery.upgrade(self.record)
        recovery.open_run(self.record)
        session = Session(self)
        block(session.start())
        return drive(prism.agent(main)._entry, Scope(session))

    def states(self, label):
        return [step.state for name, step in self.steps.items() if f"{label}:" in name]

    async def post(self, path, body):
        call, request = path.rpartition("/")[2], json.loads(body)
        if call == "wait" and request.get("timeout"):
            self.kept_awake.set()
            return 200, b"{}"
        await pause(self._random.random() / 500)
        self.calls.append((call, request))
        while (response := self._respond(call, request)) is None:
            await pause(0.001)
        await pause(self._random.random() / 250)
        return response

    def _respond(self, call, request):
        with self._lock:
            self.cluster.now = round(time.time() * 1000)
            for step in self.steps.values():
                if step.state == "RETRYING" or (self.skips_time and step.kind == "sleep" and step.due):
                    step.due = self.cluster.now
            self.cluster.tick()
            try:
                reply = self.serve(call, request)
            except prism.ApiError as error:
                return 400, json.dumps({"reason": error.reason, "message": error.message}).encode()
            return None if reply is None else (200, json.dumps(reply).encode())

    def serve(self, call, request):
        self.record.replay.check(call, request)
        reply = {} if call in ("complete", "fail") else api.serve(self.record, call, request)
        return {**reply, "features": self.features} if call == "start" else reply
