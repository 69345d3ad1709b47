"""Uses every action, then reports the values that it saw before and after a kill."""

import os
import unittest
from dataclasses import dataclass
from datetime import timedelta

import prism
from outside_world import effect, kill_once

raises = unittest.TestCase().assertRaises
SMALL = {"resources": {"cpu": "100m", "memory": "32Mi"}}


@dataclass
class Ticket:
    code: bytes


@prism.step(writes=True)
def issue(_=None) -> Ticket:
    ticket = Ticket(os.urandom(8))
    with prism.db() as db:
        db.execute("CREATE TABLE IF NOT EXISTS tickets (code)")
        db.execute("INSERT INTO tickets VALUES (?)", (ticket.code,))
    return ticket


@prism.step(name="speak")
def speak():
    prism.stream("héllo ")
    prism.stream("world")
    prism.current_step().set_key("spoken", True)
    prism.current_step().send("tour", "done", subject="speech")


@prism.agent
def clerk() -> Ticket:
    return issue()


class Calculator(prism.Actor):
    @prism.method
    def invert(self, number: float) -> float:
        return 1 / number


def steps():
    yield prism.parallel(issue, [1, 1, 2])
    speak()
    assert prism.get_key("spoken").value and prism.receive("speech").body == "done"
    failing = {
        "opaque": lambda: object(),
        "large": lambda: "x" * (17 << 20),
        "conflict": lambda: prism.current_step().set_key("spoken", False, if_version=0),
    }
    for name, function in failing.items():
        with raises(prism.StepFailed) as caught:
            prism.step(function, name=name)()
        yield caught.exception


def keys_and_messages():
    version = prism.set_key("lock", None, if_version=0).version
    assert not prism.set_key("lock", 1, if_version=0).ok
    change = prism.watch_key.start("lock", version)
    prism.delete_key("lock")
    assert change.result().version == 0
    prism.subscribe("news")
    assert prism.publish("news", 1) == 1
    prism.unsubscribe("news")
    assert prism.publish("news", 1) == 0
    yield prism.send("tour", 2)
    assert [prism.receive().body, prism.receive().body] == [1, 2]
    raises(prism.StepTimeout, prism.receive, timeout=0.05)
    prism.timer("tick", "100ms")
    yield prism.receive("tick")
    prism.timer("tick", None)


def work():
    slow, quick = prism.sleep.start(timedelta(days=1)), prism.sleep_until.start(1e9)
    assert prism.first(slow, quick) is quick
    assert not prism.approval("Continue?", timeout=0.05)
    assert prism.command.start(["printenv", "A"], env={"A": "b"}).result().stdout == "b\n"
    yield prism.run_job({"job": "once", "command": ["true"], **SMALL})
    search = {"space": {"x": {"choice": [1]}}, "search": "grid", "objective": {"minimize": "loss"}}
    yield prism.run_sweep(
        {"sweep": "tune", "command": ["printf", '{"loss": %s}\\n', "{x}"], **search, **SMALL}
    )


def sub_agents():
    yield clerk.spawn("clerk", budget={"tokens": 5}).result().code
    assert prism.join(prism.spawn("plain", ["true"])) is None
    calculator = Calculator.spawn("calculator")
    raises(prism.StepFailed, calculator.invert, 0)
    raises(prism.StepFailed, calculator.invert, "text")
    assert prism.call(calculator, "invert", {"number": 4}) == 0.25
    prism.cancel(calculator)
    raises(prism.StepFailed, prism.join, calculator)


@prism.agent
def tour():
    effect([*steps(), *keys_and_messages(), *work(), *sub_agents()])
    assert prism.pin("hash", str(hash("text"))) == str(hash("text"))
    kill_once("end")
    with prism.db() as db:
        assert db.execute("SELECT count(DISTINCT code) FROM tickets").fetchone() == (3,)


tour.run()
