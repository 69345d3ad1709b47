"""Runs the scenarios on the Python SDK's test runner."""

import importlib
import os
import sys
import tempfile
import unittest
from pathlib import Path

from play import NAMES, load, play

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "sdk/python"))
prism, testing = importlib.import_module("prism"), importlib.import_module("prism.testing")


class RunnerAgent:
    def __init__(self, runner, code, scenario):
        self._runner, self._code = runner, code
        for step in scenario.get("kill_during", []):
            runner.crash_at(step, when="during")
        self._agent = runner.start(code.main, scenario.get("input"))
        self.kill, self.cancel, self.stream = self._agent.replay, self._agent.cancel, self._agent.stream

    def until(self, condition):
        for _ in range(100):
            if condition():
                return
            self._runner.advance("100ms")
        raise AssertionError(f"the effects did not happen; the agent is {self._agent.state}")

    def outcome(self):
        state = self._agent.wait()
        return state, self._agent.reason, self._agent.result() if state == "COMPLETED" else None

    def send(self, body, subject):
        self._agent.send(body, subject=subject)

    def call(self, method, body):
        try:
            return self._agent.call(method, body), None
        except prism.StepFailed as error:
            return None, str(error)

    def answer(self, approve, comment):
        (self._agent.approve if approve else self._agent.deny)(comment=comment)

    def upgrade(self):
        self._agent.replay(self._code.upgraded)

    def resume(self, decision):
        self._agent.resume(**decision)

    def turns(self):
        return [{"body": turn.body, "state": turn.state} for turn in self._agent.turns]


class Scenarios(unittest.TestCase):
    def play(self, name):
        scenario, code = load(name), importlib.import_module(f"cases.{name}")
        with tempfile.TemporaryDirectory() as directory:
            os.environ["SCENARIO_DIR"] = directory
            with testing.Runner() as runner:
                play(scenario, RunnerAgent(runner, code, scenario), Path(directory))


for case in NAMES:
    setattr(Scenarios, f"test_{case}", lambda self, case=case: self.play(case))

if __name__ == "__main__":
    unittest.main(buffer=True)
