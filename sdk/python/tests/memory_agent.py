"""An agent's journal in memory, with the feature `replay` and replies that overtake each other."""

import itertools
import json
import random
import threading
import time

import prism
from prism._dual import block, pause
from prism.agents.program import _ENTRIES, _drive
from prism.agents.scope import Scope
from prism.agents.session import Session


class MemoryAgent:
    def __init__(self, seed=0):
        self.steps, self.calls = {}, []
        self.features = ["replay"]
        # Ends every sleep at once, as if the process had been stopped for that long.
        self.skips_time = False
        # Set by a call that prevents an idle stop.
        self.kept_awake = threading.Event()
        self._random, self._sequences = random.Random(seed), itertools.count(1)

    def run(self, main):
        self.calls.clear()
        _ENTRIES.clear()
        session = Session(self)
        block(session.start())
        return _drive(prism.agent(main)._entry, Scope(session))

    def states(self, label):
        return [step["state"] for name, step in self.steps.items() if f"{label}:" in name]

    async def post(self, path, body):
        call, request = path.rpartition("/")[2], json.loads(body)
        if call == "wait" and request.get("timeout"):
            self.kept_awake.set()
            return 200, b"{}"
        await pause(self._random.random() / 500)
        self.calls.append((call, request))
        while (reply := getattr(self, f"_{call}", lambda _: {})(request)) is None:
            await pause(0.001)
        text = json.dumps(reply).encode()
        await pause(self._random.random() / 250)
        return 200, text

    def _start(self, _):
        steps = sorted(self.steps.values(), key=lambda step: step.get("sequence", 0))
        return {
            "input": None,
            "fence": 2 if steps else 1,
            "stashes": {},
            "features": self.features,
            "history": [{**s, "cancelled": s["state"] == "CANCELLED"} for s in steps if "sequence" in s],
            "open_steps": [step for step in steps if "sequence" not in step],
        }

    def _record(self, name):
        new = {"name": name, "attempt": 1, "effect_key": name, "skippable": False, "state": "RUNNING"}
        return self.steps.setdefault(name, {**new, "kind": "local", "started": 0, "finished": 0})

    def _end(self, step, state, **fields):
        step.update(fields, state=state, sequence=next(self._sequences))

    def _step(self, request):
        step = self._record(request["name"])
        step["skippable"] = request.get("skippable", False)
        if step["state"] == "RETRYING":
            step["state"] = "RUNNING"
        if step["state"] == "RUNNING" and (kinds := request.keys() & {"sleep", "receive", "command"}):
            step.update(state="WAITING", kind=kinds.pop())
            if "sleep" in request:
                step["due"] = time.monotonic() + request["sleep"]["for"] * (not self.skips_time)
        waits = step["state"] == "WAITING" and request.get("wait", True)
        return self._wait({"steps": [step["name"]]}) if waits else step

    def _wait(self, request):
        steps = [self.steps[name] for name in request["steps"] if name in self.steps]
        for step in steps:
            if step["state"] == "WAITING" and step.get("due", float("inf")) <= time.monotonic():
                self._end(step, "COMPLETED")
        unfinished = {"state": "WAITING"} if request.get("peek") else None
        return min((s for s in steps if "sequence" in s), key=lambda s: s["sequence"], default=unfinished)

    def _finish(self, request):
        step, error = self.steps[request["name"]], request.get("error")
        if step["state"] != "RUNNING":
            return step
        if not error:
            self._end(step, "COMPLETED", result=request["result"])
        elif error.get("retry"):
            step["state"] = "RETRYING"
        else:
            self._end(
                step, "FAILED", error={**error, "code": "timeout" if "timed_out" in error else "step_failed"}
            )
        return step

    def _cancel_steps(self, request):
        for step in map(self._record, request.get("steps", ())):
            if step["state"] != "CANCELLED":
                self._end(step, "CANCELLED", error={"code": "step_cancelled"})
        return {}
