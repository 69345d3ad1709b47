"""An actor's turns: what they commit, and what a failure leaves."""

# ruff: noqa: RUF012
import json
import random
import unittest
from dataclasses import dataclass, field

import prism
from prism.agents.attributes import Attributes
from prism.testing import Runner


@prism.step
def shout(text: str) -> str:
    if text == "outage":
        raise ConnectionError("down")
    return text.upper()


class Chat(prism.Actor):
    history: list[str] = []
    greetings = ["hello"]

    @prism.on_message
    def chat(self, text: str) -> str:
        self.history.append(text)
        if text == "socket":
            self.connection = object()
        self.history.append(shout(text))
        return f"{self.greetings[0]} {prism.current_turn().number}: {len(self.history)}"

    @prism.method
    def note(self, text: str) -> None:
        self.history.append(text)
        raise ValueError("after the change")

    @prism.method(read_only=True)
    def read(self) -> list[str]:
        return self.history


class TurnTest(unittest.TestCase):
    def setUp(self):
        self.runner = Runner().__enter__()
        self.addCleanup(self.runner.__exit__, None, None, None)
        self.agent = self.runner.start(Chat)

    def test_a_finished_turn_leaves_only_its_state(self):
        self.agent.send("a")
        self.agent.replay()
        self.assertEqual([step.label for step in self.agent.steps], ["receive"])
        self.assertEqual(self.agent.call("chat", "b"), "hello 2: 4")
        self.assertEqual(
            [(turn.body, turn.steps) for turn in self.agent.turns], [("a", ["shout"]), ("b", ["shout"])]
        )
        self.assertEqual(Chat.history, [])

    def test_a_failed_turn_is_undone_and_the_next_is_served(self):
        for bad in ("outage", "socket"):
            with self.assertRaises(prism.StepFailed):
                self.agent.call("chat", bad)
        self.agent.send({"txt": "typo"})
        self.agent.send("a")
        self.assertEqual([turn.state for turn in self.agent.turns], ["FAILED"] * 3 + ["COMPLETED"])
        self.assertIn("cannot save Chat.connection", self.agent.turns[1].error)
        self.assertEqual(self.agent.call("read"), ["a", "A"])

    def test_a_method_keeps_its_changes_after_an_exception(self):
        with self.assertRaises(prism.StepFailed):
            self.agent.call("note", {"text": "kept"})
        self.agent.replay()
        self.assertEqual(self.agent.call("read"), ["kept"])

    def test_an_upgrade_changes_a_default_that_no_turn_has_changed(self):
        class Polite(Chat):
            greetings = ["good day"]

        self.agent.send("a")
        self.agent.replay(Polite)
        self.assertEqual(self.agent.call("chat", "b"), "good day 2: 4")

    def test_an_agent_calls_the_handler_with_the_body(self):
        @prism.agent
        def parent() -> str:
            return Chat.spawn("child").chat("a")

        self.assertEqual(self.runner.start(parent, name="parent").result(), "hello 1: 2")


@dataclass
class Entry:
    text: str
    marks: list[object] = field(default_factory=list)


class Notebook:
    entries: list[Entry]
    pages: dict[str, list[int]]

    def __init__(self):
        self.entries, self.pages = [Entry("x" * 100) for _ in range(200)], {}


class AttributesTest(unittest.TestCase):
    def setUp(self):
        self.actor = Notebook()
        self.attributes = Attributes(self.actor, {}, has_handler=True)
        self.commit()

    def commit(self):
        update = self.attributes.update()
        sent = json.loads(json.dumps(update.changes))
        self.attributes.commit(update)
        return sent

    def test_an_appended_item_is_sent_alone(self):
        self.actor.entries = [*self.actor.entries, Entry("new")]
        added = [{"text": "new", "marks": []}]
        self.assertEqual(self.commit(), [{"path": ["entries"], "keep": 200, "append": added}])

    def test_any_series_of_edits_is_saved_exactly(self):
        choices, actor = random.Random(1), self.actor
        edits = [
            lambda: actor.entries.extend(Entry("y" * 200) for _ in range(choices.randrange(40))),
            lambda: choices.choice(actor.entries).marks.append(1),
            lambda: [entry.marks.__setitem__(0, True) for entry in actor.entries if entry.marks],
            lambda: actor.entries.__delitem__(slice(choices.randrange(1, 400), None)),
            lambda: actor.entries.insert(0, Entry("first")),
            lambda: actor.pages.setdefault(str(choices.randrange(9)), []).extend(range(500)),
            lambda: actor.pages.pop(str(choices.randrange(9)), None),
            lambda: setattr(actor, "pages", dict(reversed(actor.pages.items()))),
        ]
        for _ in range(150):
            expected = repr((actor.entries, actor.pages))
            choices.choice(edits)()
            if choices.random() < 0.2:
                self.attributes.roll_back()
            else:
                expected = repr((actor.entries, actor.pages))
                self.commit()
            restarted = Notebook()
            Attributes(restarted, self.attributes.saved, has_handler=True)
            self.assertEqual(repr((actor.entries, actor.pages)), expected)
            self.assertEqual(repr((restarted.entries, restarted.pages)), expected)


class RootFiberTest(unittest.TestCase):
    def test_an_upgrade_compacts_a_loop_and_repeats_no_step(self):
        effects = []

        @prism.step
        def effect(text: str) -> str:
            effects.append(text)
            return text

        @prism.agent
        def before() -> None:
            effect("setup")
            history = []
            while True:
                history.append(effect(prism.receive().body))

        @prism.agent
        def after() -> list:
            effect("setup")
            chat = prism.root_fiber([])
            history = chat.state
            while (text := prism.receive().body) != "bye":
                history.append(effect(text))
                chat.stash(history)
            return history

        with Runner() as runner:
            agent = runner.start(before)
            for text in "ab":
                agent.send(text)
            agent.replay(after)
            for text in "cd":
                agent.send(text)
                agent.replay()
                self.assertEqual([step.label for step in agent.steps], ["effect", "receive"])
            agent.send("bye")
            self.assertEqual(agent.result(), list("abcd"))
        self.assertEqual(effects, ["setup", *"abcd"])
