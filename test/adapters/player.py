"""Plays `cases.json` on the SDK's test runner. `PRISM_CASE` selects the cases whose names contain it."""

from __future__ import annotations

import functools
import json
import os
import ssl
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

import programs
from driver import Driver
from mock_model import MockModel
from prism.testing import Runner

Json = dict[str, Any]
_PROGRAMS = {"actor": programs.actor, "loop": programs.loop}


# Each process creates an HTTP client, and loading its certificates would take half of the suite's time.
@mock.patch("ssl.create_default_context", functools.cache(ssl.create_default_context))
def play_all(test: unittest.TestCase, driver: Driver) -> None:
    """Play each case with each of its programs, as a subtest."""
    cases = json.loads(Path(__file__).with_name("cases.json").read_text())
    selected = [case for case in cases if os.environ.get("PRISM_CASE", "") in case["name"]]
    test.assertTrue(selected, "PRISM_CASE matches no case")
    for case in selected:
        for program in case.get("programs", _PROGRAMS):
            with test.subTest(case["name"], program=program):
                with Runner(timeout=120) as runner, MockModel(lambda: runner.now) as model:
                    _Player(test, runner, model, programs.World(driver, case, model.url), program).play()


class _Player:
    def __init__(
        self, test: unittest.TestCase, runner: Runner, model: MockModel, world: programs.World, program: str
    ) -> None:
        self.test, self.runner, self.model, self.world, self.program = test, runner, model, world, program
        self.agent = runner.start(_PROGRAMS[program](world, {}))

    def play(self) -> None:
        for turn in self.world.case["turns"]:
            self.model.load(turn["model"])
            self.world.effects.clear()
            tokens, steps = self.agent.usage["tokens"], len(self.agent.steps)
            self.run_turn(turn)
            self.check_outcome(turn["send"], turn["expect"])
            self.check_requests(turn)
            self.test.assertEqual(sorted(self.world.effects), sorted(turn["expect"].get("effects", [])))
            self.test.assertEqual(self.agent.usage["tokens"] - tokens, turn["expect"]["tokens"])
            self.check_steps(steps, turn["expect"]["steps"])

    def run_turn(self, turn: Json) -> None:
        agent, driver = self.agent, self.world.driver
        if "upgrade" in turn:
            agent.replay(_PROGRAMS[self.program](self.world, turn["upgrade"]))
        if crash := turn.get("crash"):
            label = driver.tool_label(crash["tool"]) if "tool" in crash else driver.model_label
            self.runner.crash_at(label, when=crash["when"])
        self.runner.crash_at("deliver")
        agent.send(turn["send"])
        self.runner.advance("1h")
        if "resume" in turn:
            self.test.assertEqual((agent.state, agent.reason), ("PARKED", turn["parks"]))
            agent.resume(**turn["resume"])
            self.runner.advance("1h")
        self.test.assertEqual(agent.state, "WAITING", agent.error)

    def check_outcome(self, text: str, expect: Json) -> None:
        for outcomes in self.world.seen.values():
            self.test.assertGreater(len(outcomes), 1, "the turn was not replayed")
            self.test.assertEqual(outcomes, outcomes[:1] * len(outcomes), "a replay saw another outcome")
        seen = self.world.seen[text][0]
        self.test.assertEqual(seen.get("reply"), expect.get("reply"), seen)
        if "status" in expect:
            self.test.assertEqual(seen["status"], expect["status"], seen)
        if "reply" in expect and (self.world.driver.reports_delegates or not self.world.case.get("delegate")):
            self.test.assertEqual(seen["tokens"], expect["tokens"])
        if self.program == "actor":
            self.test.assertEqual(self.agent.turns[-1].state, "COMPLETED" if "reply" in expect else "FAILED")

    def check_requests(self, turn: Json) -> None:
        requests, expect = self.model.requests, turn["expect"]
        self.test.assertEqual(len(requests), expect["requests"])
        for text in expect.get("sent", ()):
            self.test.assertIn(text, requests[-1].body)
        for text in expect.get("not_sent", ()):
            self.test.assertNotIn(text, requests[-1].body)
        if "wait_min" in expect:
            self.test.assertGreaterEqual(requests[1].time - requests[0].time, expect["wait_min"] - 0.001)

    def check_steps(self, before: int, expect: Json) -> None:
        agent, driver = self.agent, self.world.driver
        labels = agent.turns[-1].steps if agent.turns else [step.label for step in agent.steps[before:]]
        tools = {driver.tool_label(name) for name in [*self.world.case.get("tools", ()), "ask"]}
        counts = {"model": labels.count(driver.model_label), "tool": sum(label in tools for label in labels)}
        self.test.assertEqual(counts, expect, labels)
