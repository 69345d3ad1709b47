"""Plays a scenario's script against an agent, and checks the outcome."""

import json
from collections import Counter
from pathlib import Path

CASES = Path(__file__).parent / "cases"
NAMES = sorted(path.stem for path in CASES.glob("*.json"))


def load(name):
    return json.loads((CASES / f"{name}.json").read_text())


def same(actual, expected):
    if json.dumps(actual, sort_keys=True) != json.dumps(expected, sort_keys=True):
        raise AssertionError(f"expected {expected!r}, got {actual!r}")


def play(scenario, agent, directory):
    """`agent` has a method for each action. Like a runner's, each first lets the agent run until it waits."""

    def effects():
        path = directory / "effects"
        return [line.split() for line in path.read_text().splitlines()] if path.exists() else []

    def counts():
        return Counter(name for name, _ in effects())

    for action in scenario.get("script", []):
        verb, value = next(iter(action.items()))
        if verb == "until":
            agent.until(lambda: not Counter(value) - counts())
        elif verb == "reaches":
            state, reason, _ = agent.outcome()
            same([state, reason], [value, action.get("reason", reason)])
        elif verb == "call":
            result, error = agent.call(value, action["body"])
            if "fails" not in action:
                same([result, error], [action["returns"], None])
            elif action["fails"] not in (error or ""):
                same(error, action["fails"])
        elif verb == "send":
            agent.send(value, action.get("subject"))
        elif verb in ("approve", "deny"):
            agent.answer(verb == "approve", value)
        elif verb == "resume":
            agent.resume(value)
        else:
            {"kill": agent.kill, "upgrade": agent.upgrade, "cancel": agent.cancel}[verb]()
    state, _, result = agent.outcome()
    same([state, result], [scenario.get("state", "COMPLETED"), scenario.get("result")])
    same(counts(), scenario["effects"])
    if "distinct_keys" in scenario:
        same(len({key for _, key in effects()}), scenario["distinct_keys"])
    if "turns" in scenario:
        same(agent.turns(), scenario["turns"])
    for step, text in scenario.get("streams", {}).items():
        same(agent.stream(step), text)
