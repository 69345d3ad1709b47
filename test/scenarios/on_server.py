"""Runs scenarios against a server: on_server.py OUTSIDE LANGUAGES [SCENARIO...]

OUTSIDE is the directory that the node offers as the volume `shared`. `PRISM_API` and `PRISM_TOKEN` name the server.
Run a copy of this directory. For TypeScript, install the SDK in the copy and offer Node.js as the volume `node`.
"""

import json
import os
import signal
import subprocess
import sys
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from urllib.request import Request, urlopen

from play import NAMES, load, play

HERE = Path(__file__).resolve().parent
PROGRAMS = {
    "python": (["python3", "-B", "launch.py"], ["*.py", "cases/*.py"], []),
    "typescript": (
        ["/node/bin/node", "launch.ts"],
        ["*.ts", "cases/*.ts", "package.json", "node_modules/prism"],
        [{"name": "node", "at": "/node"}],
    ),
}
SETTLED = ("COMPLETED", "FAILED", "CANCELLED", "PARKED")


def prismctl(*arguments):
    return subprocess.run(["prismctl", "agent", *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout


class ServerAgent:
    def __init__(self, language, case, scenario, outside):
        self.name = f"{language}-{case}".replace("_", "-")
        self.directory = outside / self.name
        self.directory.mkdir()
        self.directory.chmod(0o777)
        for step in scenario.get("kill_during", []):
            (self.directory / f"kill-{step}").touch()
        self._language, self._case, self._input = language, case, scenario.get("input")

    def _spec(self, version):
        command, files, volumes = PROGRAMS[self._language]
        spec = {
            "agent": self.name,
            # The last argument identifies this agent's processes.
            "command": [*command, self._case, version, str(self.directory)],
            "env": {"SCENARIO_DIR": f"/outside/{self.name}"},
            "files": files,
            "volumes": [{"name": "shared", "at": "/outside"}, *volumes],
            "python": "none",
            "idle_after": "200ms",
            **({} if self._input is None else {"input": self._input}),
        }
        path = HERE / f"{self.name}.json"
        path.write_text(json.dumps(spec))
        return path

    def _api(self, path="", body=None):
        request = Request(
            f"{os.environ['PRISM_API']}/api/v1/agents/{self.name}{path}",
            None if body is None else json.dumps(body).encode(),
            {"Authorization": f"Bearer {os.environ['PRISM_TOKEN']}", "Content-Type": "application/json"},
        )
        with urlopen(request, timeout=90) as response:
            return json.load(response)

    def until(self, condition):
        deadline = time.monotonic() + 90
        while not (value := condition()):
            if time.monotonic() > deadline:
                raise TimeoutError(f"still waiting; the agent is {self._api()}")
            time.sleep(0.05)
        return value

    def _reach(self, *states):
        return self.until(lambda: (view := self._api())["state"] in states and view)

    def _settle(self):
        return self._reach("WAITING", *SETTLED)

    def start(self):
        prismctl("run", self._spec("main"), "--detach")

    def outcome(self):
        view = self._reach(*SETTLED)
        return view["state"], view["reason"], view.get("result")

    def send(self, body, subject):
        self._settle()
        self._api("/messages", {"body": body, "subject": subject})

    def call(self, method, body):
        self._settle()
        call = self._api("/calls?wait=80s", {"method": method, "body": body})
        return call.get("result"), call["state"] if call["state"] == "WAITING" else (call["error"] or {}).get("message")

    def answer(self, approve, comment):
        [request] = self._settle()["approvals"]
        self._api(f"/approvals/{request['id']}", {"approve": approve, "comment": comment})

    def kill(self):
        """Kill the agent's processes, unless idle stops already have."""
        self._settle()
        for path in Path("/proc").glob("[0-9]*/cmdline"):
            with suppress(OSError):
                if path.read_bytes().endswith(os.fsencode(self.directory) + b"\0"):
                    os.kill(int(path.parent.name), signal.SIGKILL)

    def upgrade(self):
        self._settle()
        prismctl("upgrade", self._spec("upgraded"))

    def cancel(self):
        self._settle()
        prismctl("cancel", self.name)

    def resume(self, decision):
        self._api("/resume", decision)

    def turns(self):
        return [{"body": turn["body"], "state": turn["state"]} for turn in reversed(self._api("/turns")["items"])]

    def stream(self, step):
        return prismctl("logs", self.name, "--step", step).rstrip("\n")


def passes(outside, language, case):
    scenario, began = load(case), time.monotonic()
    agent = ServerAgent(language, case, scenario, outside)
    try:
        agent.start()
        play(scenario, agent, agent.directory)
    except Exception:
        details = subprocess.run(["prismctl", "agent", "logs", agent.name], capture_output=True, text=True)
        print(f"{agent.name} FAILED\n{traceback.format_exc()}{details.stdout}{details.stderr}", file=sys.stderr)
        return False
    print(f"{agent.name} passed in {time.monotonic() - began:.1f} s")
    return True


if __name__ == "__main__":
    outside, languages, *cases = sys.argv[1:]
    runs = [(Path(outside).resolve(), language, case) for language in languages.split(",") for case in cases or NAMES]
    with ThreadPoolExecutor(3) as pool:
        sys.exit(not all(list(pool.map(lambda run: passes(*run), runs))))
