"""An actor's turns: what they commit, and what a failure leaves."""

# ruff: noqa: RUF012
import asyncio
import json
import random
import unittest
import uuid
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

    def test_a_failed_turn_leaves_a_constant_as_it_is_written(self):
        class Shop(prism.Actor):
            prices = {1: (2, 3)}

            @prism.on_message
            def price(self, item: int) -> str:
                return repr(self.prices[item])

        agent = self.runner.start(Shop, name="shop")
        agent.send(2)
        self.assertEqual(agent.call("price", 1), "(2, 3)")

    def test_a_method_keeps_its_changes_if_its_result_is_too_large(self):
        class Wordy(Chat):
            @prism.method
            def talk(self) -> str:
                self.history.append("kept")
                return "x" * (18 << 20)

        agent = self.runner.start(Wordy, name="wordy")
        self.assertRaises(prism.StepFailed, agent.call, "talk")
        self.assertEqual(agent.call("read"), ["kept"])

    def test_a_turn_that_overfills_the_state_fails_alone(self):
        class Hoarder(Chat):
            @prism.on_message
            def chat(self, mebibytes: int) -> int:
                self.history.append("x" * (mebibytes << 20))
                return len(self.history)

        agent = self.runner.start(Hoarder, name="hoarder")
        for mebibytes in (9, 9, 0):
            agent.send(mebibytes)
        self.assertEqual([turn.result for turn in agent.turns], [1, None, 2])

    def test_a_task_ends_with_its_turn(self):
        class Racer(prism.Actor):
            count: int = 0

            async def add_later(self):
                await prism.sleep.aio(60)
                self.count += 1

            async def fail(self):
                raise ValueError("at once")

            @prism.on_message
            async def race(self, fails: bool) -> int:
                if fails:
                    await asyncio.gather(self.add_later(), self.fail())
                return self.count

        agent = self.runner.start(Racer, name="racer")
        agent.send(True)
        self.runner.advance(120)
        self.assertEqual((agent.call("race", False), len(agent.steps)), (0, 1))

    def test_private_hints_need_not_resolve_without_public_attributes(self):
        class Stateless(prism.Actor):
            _client: "Missing"  # noqa: F821

            @prism.method
            def ping(self) -> str:
                return "pong"

        self.assertEqual(self.runner.start(Stateless, name="stateless").call("ping"), "pong")

    def test_a_read_only_method_changes_nothing_through_vars(self):
        class Nosy(Chat):
            @prism.method(read_only=True)
            def names(self) -> list[str]:
                vars(self)["history"].clear()
                return sorted(vars(self))

        agent = self.runner.start(Nosy, name="nosy")
        agent.send("a")
        self.assertEqual((agent.call("names"), agent.call("read")), (["greetings", "history"], ["a", "A"]))

    def test_a_read_only_call_runs_no_subclass_hook(self):
        class Labelled(Chat):
            def __init_subclass__(cls, label):
                super().__init_subclass__()

        class Support(Labelled, label="support"):
            pass

        self.assertEqual(self.runner.start(Support, name="support").call("read"), [])

    def test_an_invalid_retry_after_fails_only_its_step(self):
        @prism.step
        def limited() -> None:
            prism.current_step().retry_after = "Wed, 21 Oct 2026 07:28:00 GMT"
            raise ConnectionError("down")

        @prism.agent
        def patient() -> str:
            try:
                limited()
            except prism.StepFailed as error:
                return error.message

        self.assertIn("21 Oct", self.runner.start(patient, name="patient").result())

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
    copies: list[Entry]
    pages: dict[str, list[int]]

    def __init__(self):
        self.entries, self.pages = [Entry("x" * 100) for _ in range(200)], {}


def rotate(mapping):
    mapping[first] = mapping.pop(first := next(iter(mapping)))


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

    def test_attributes_share_no_items_after_a_turn(self):
        for _ in range(2):
            self.actor.copies = list(self.actor.entries)
            self.commit()
        self.actor.entries[0].text = "edited"
        self.assertEqual(self.actor.copies[0].text, "x" * 100)

    def test_the_default_of_an_added_field_is_saved(self):
        @dataclass
        class Numbered(Entry):
            id: uuid.UUID = field(default_factory=uuid.uuid4)

        class Upgraded:
            entries: list[Numbered]

        actors, saved = (Upgraded(), Upgraded()), self.attributes.saved
        for actor in actors:
            self.attributes = Attributes(actor, saved, has_handler=True)
            self.commit()
        self.assertEqual(actors[0].entries, actors[1].entries)

    def test_a_cycle_is_refused(self):
        self.actor.tree = {"children": []}
        self.actor.tree["children"] += [{"parent": self.actor.tree} for _ in range(9)]
        self.assertRaises(TypeError, self.attributes.update)

    def test_any_series_of_edits_is_saved_exactly(self):
        choices, actor = random.Random(1), self.actor
        edits = [
            lambda: actor.entries.extend(Entry("y" * 200) for _ in range(choices.randrange(40))),
            lambda: choices.choice(actor.entries).marks.append(1),
            lambda: [entry.marks.__setitem__(0, True) for entry in actor.entries if entry.marks],
            lambda: actor.entries.__delitem__(slice(choices.randrange(1, 400), None)),
            lambda: choices.choice(actor.entries).marks.append({"a": None, "b": None}),
            lambda: [rotate(mark) for entry in actor.entries for mark in entry.marks if type(mark) is dict],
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
