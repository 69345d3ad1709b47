"""Plays the replay property test's generated actors on the runner, with crashes, failures and upgrades."""

import importlib
import random
import sys
import unittest
from contextlib import suppress
from pathlib import Path

import prism
from prism.testing import Runner

sys.path.append(str(Path(__file__).resolve().parents[3] / "test/e2e/tests/agents/replay"))
plans, actors = importlib.import_module("turn_plans"), importlib.import_module("turn_actors")
SEEDS = range(8)


class GeneratedActors(unittest.TestCase):
    def play(self, seed, runner):
        plan, choices, executions = plans.generate(seed), random.Random(seed), []
        turns, effects, state = plans.predict(plan)

        def build(version):
            return actors.build(plan, version, lambda node: executions.append((node, prism.current_step())))

        for node in choices.sample(effects, 6):
            runner.crash_at(node.partition(".")[0], when=choices.choice(["before", "during", "after"]))
        agent = runner.start(build(0))
        for event in plan.events:
            if "upgrade" in event:
                agent.replay(build(event["upgrade"]))
            elif event["call"]:
                reply = None
                with suppress(prism.StepFailed):
                    reply = agent.call(event["method"], event["body"])
                self.assertEqual(reply, turns[event["number"]][2])
            else:
                agent.send(event["body"], subject=event["method"])
                if event["release"]:
                    agent.send(None, subject="go")
            runner.advance(1)
            if choices.random() < 0.3:
                agent.replay()
        self.assertEqual([[turn.body, turn.state, turn.result] for turn in agent.turns], turns)
        self.assertEqual(agent.call("read"), state)
        # Only an interrupted step runs again, as another attempt with the same key.
        self.assertCountEqual([node for node, _ in {(n, step.effect_key) for n, step in executions}], effects)
        self.assertEqual(len({(step.effect_key, step.number) for _, step in executions}), len(executions))

    def test_turns_effects_and_state_match_a_plain_run(self):
        for seed in SEEDS:
            runner = Runner()
            with self.subTest(seed=seed):
                self.play(seed, runner)
            runner.close()
