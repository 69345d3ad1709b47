"""How the runner upgrades and resumes agents that have turns."""

import unittest

import prism
from prism.testing import Runner

effects = []


@prism.step
def mail(text: str) -> str:
    effects.append(f"mail {text}")
    return text


@prism.step
def sms(to: str, text: str) -> None:
    effects.append(f"sms {text}")


@prism.step(max_attempts=1, on_exhausted="park")
def broken() -> None:
    raise ConnectionError("down")


class Old(prism.Actor):
    count: int = 0

    @prism.on_message
    def chat(self, text: str) -> str:
        self.count += 1
        mail(text)
        if text == "hold":
            prism.approval("Continue?")
        if text == "bug":
            broken()
        return f"old {self.count}"


class New(Old):
    @prism.on_message
    def chat(self, text: str) -> str:
        self.count += 1
        return f"new {mail(text)} {self.count}"


@prism.agent
def old_loop() -> None:
    while True:
        mail(prism.receive().body)


@prism.agent
def new_loop() -> None:
    while True:
        sms("+100", text := mail(prism.receive().body))
        prism.publish("log", text)


class Case(unittest.TestCase):
    def setUp(self):
        effects.clear()
        self.runner = Runner()
        self.addCleanup(self.runner.__exit__, None)


class OpenTurns(Case):
    def upgraded_in(self, text):
        agent = self.runner.start(Old)
        agent.send(text)
        agent.send("next")
        agent.replay(New)
        return agent

    def results(self, agent):
        return [turn.result for turn in agent.turns]

    def test_an_upgrade_waits_for_the_open_turn_but_not_for_queued_ones(self):
        agent = self.upgraded_in("hold")
        agent.replay()
        agent.approve()
        self.assertEqual(self.results(agent), ["old 1", "new next 2"])

    def test_an_upgrade_waits_for_a_turn_that_a_crash_interrupted(self):
        self.runner.crash_at("mail", when="during")
        agent = self.upgraded_in("a")
        agent.resume(result="a")
        self.assertEqual(self.results(agent), ["old 1", "new next 2"])

    def test_an_upgrade_replaces_a_program_that_has_parked_its_turn(self):
        agent = self.upgraded_in("bug")
        agent.resume()
        self.assertEqual(self.results(agent), ["new bug 1", "new next 2"])

    def test_a_skipped_turn_fails_its_call_and_changes_no_state(self):
        self.runner.crash_at("mail", when="during")
        agent = self.runner.start(Old)
        call = agent.start_call("chat", "a")
        agent.resume(skip_turn=True)
        self.assertRaises(prism.StepFailed, call.result)
        self.assertEqual((agent.call("chat", "a"), effects), ("old 1", ["mail a"] * 2))


class AddedSteps(Case):
    def setUp(self):
        super().setUp()
        self.agent = self.runner.start(old_loop)
        self.agent.send("a")
        self.agent.send("b")
        effects.clear()
        self.agent.replay(new_loop)

    def test_a_step_in_an_old_turn_parks_the_agent_before_it_runs(self):
        self.assertEqual((self.agent.state, self.agent.reason, effects), ("PARKED", "diverged", []))

    def test_each_added_step_is_skipped_once_for_all_old_turns(self):
        self.agent.resume(skip=True)
        self.assertIn("publish", self.agent.error)
        self.agent.resume(skip=True)
        self.agent.replay()
        self.agent.send("c")
        self.assertEqual(effects, ["mail c", "sms c"])

    def test_an_accepted_step_runs_in_old_turns(self):
        self.agent.resume(accept_divergence=True)
        self.assertEqual(effects, ["sms a", "sms b"])

    def test_a_loop_has_no_turn_to_skip(self):
        with self.assertRaises(prism.ApiError) as caught:
            self.agent.resume(skip_turn=True)
        self.assertEqual(caught.exception.reason, "wrong_state")


class FailedAgents(Case):
    def test_a_failed_agent_keeps_messages_and_refuses_calls(self):
        @prism.agent
        def faulty() -> None:
            prism.subscribe("news")
            raise ValueError("bug")

        @prism.agent
        def fixed() -> list:
            prism.subscribe("news")
            return [prism.receive().body for _ in range(2)]

        agent = self.runner.start(faulty)
        agent.send("letter")
        self.assertEqual(self.runner.publish("news", "paper"), 1)
        self.assertRaises(prism.ApiError, agent.call, "chat")
        agent.replay(fixed)
        agent.resume()
        self.assertEqual(agent.result(), ["letter", "paper"])
