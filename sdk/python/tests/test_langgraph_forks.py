"""Tests a LangGraph thread and store in the forks of an actor."""

# needs: frameworks

import sqlite3
from contextlib import closing

from graphs import Model, actor, assistant, say, texts
from test_runner import Case

import prism
from prism.langgraph import PrismStore

GRAPH = assistant(Model(answer=lambda messages: f"re {messages[-1].content}"))


def chat(text, thread="main"):
    config = {"configurable": {"thread_id": thread}}
    if text != "history":
        assert say(GRAPH, text, config) == f"re {text}"
    return texts(GRAPH, config)[::2]


class Chooser(prism.Actor):
    def thread(self) -> str:
        return "main"

    @prism.on_message
    def chat(self, text: str) -> list[str]:
        return chat(text, self.thread())

    @prism.method
    def explore(self, before: str) -> None:
        if before:
            chat(before, self.thread())
        fork = self.at(prism.fork("a"))
        fork.chat("first")
        fork.chat("second")
        prism.adopt(fork)


class NamedChooser(Chooser):
    def thread(self) -> str:
        return f"shop-{prism.info().name}"


@prism.step
def forget_owner() -> None:
    """Leave the file as an older SDK wrote it."""
    with closing(sqlite3.connect(prism.directory() / "langgraph.db")) as connection:
        connection.execute("DROP TABLE owner")


STORE = PrismStore()


@prism.step
def remember(text: str) -> list[object]:
    user = prism.info().key
    STORE.put(("memories", user), text, {})
    visits = STORE.get(("users",), user)
    STORE.put(("users",), user, {"count": visits.value["count"] + 1 if visits else 1})
    memories = sorted("/".join((*item.namespace, item.key)) for item in STORE.search(("memories", user)))
    namespaces = ["/".join(labels) for labels in STORE.list_namespaces(suffix=(user,))]
    return [memories, namespaces, STORE.get(("users",), user).value["count"]]


@prism.step
def put_item(key: str) -> list[str]:
    STORE.put(("items",), key, {})
    return sorted(item.key for item in STORE.search(("items",)))


@prism.step
def recall() -> int:
    return len(STORE.search(("items",)))


class Planner(prism.Actor):
    @prism.on_message
    def plan(self, steps: list[str]) -> None:
        if "plan" in steps:
            chat("plan")
        fork = self.at(prism.fork("a"))
        fork.work("work" in steps)
        chat("judge" if "judge" in steps else "history")
        recall()
        prism.adopt(fork)

    @prism.method
    def work(self, chats: bool) -> list[str]:
        put_item("note")
        return chat("work" if chats else "history")


class Adoptions(Case):
    def setUp(self):
        super().setUp()
        self.agent = self.runner.start(Planner)
        self.agent.call("work", {"chats": True})

    def history(self):
        return self.agent.call("work", {"chats": False})

    def test_reading_and_replaying_do_not_prevent_an_adoption(self):
        for _ in range(2):
            self.runner.crash_at("adopt", when="before")
            self.agent.call("plan", ["work"])
        self.assertEqual(self.history(), ["work"] * 3)

    def test_a_graph_before_the_fork_stays_in_the_adopted_thread(self):
        self.runner.crash_at("adopt", when="before")
        self.agent.call("plan", ["plan", "work"])
        self.assertEqual(self.history(), ["work", "plan", "work"])

    def test_a_graph_after_the_fork_prevents_the_adoption(self):
        with self.assertRaisesRegex(prism.StepFailed, "AdoptionConflict"):
            self.agent.call("plan", ["judge"])


class Forks(Case):
    def test_an_item_that_equals_the_forks_key_replaces_no_other(self):
        for key, other in (("1", "2"), ("ada", "bob")):
            agent = self.runner.start(actor(put_item), type="chat", key=key)
            agent.call("chat", key)
            self.assertEqual(agent.fork(f"chat/{other}").call("chat", other), [key, other])

    def test_a_fork_refuses_an_item_that_is_named_after_the_agent(self):
        agent = self.runner.start(actor(lambda _: put_item(prism.info().name)), name="shop")
        agent.call("chat", "")
        with self.assertRaisesRegex(prism.PrismError, "store label 'other'.* under 'shop'"):
            agent.fork("other").call("chat", "")

    def test_forks_of_forks_refuse_a_thread_that_is_named_after_the_agent(self):
        agent = fork = self.runner.start(NamedChooser, name="shop")
        agent.call("chat", "one")
        for name in ("second", "third"):
            fork = fork.fork(name)
            for text in ("history", "two"):
                with self.assertRaisesRegex(prism.PrismError, f"thread ID 'shop-{name}'.* under 'shop-shop'"):
                    fork.call("chat", text)
        self.assertEqual(agent.call("chat", "two"), ["one", "two"])

    def test_a_fork_continues_a_named_thread_under_its_stored_id(self):
        agent = self.runner.start(NamedChooser, name="shop")
        agent.call("chat", "one")
        fork = agent.fork("other", code=actor(lambda text: chat(text, "shop-shop")))
        self.assertEqual(fork.call("chat", "two"), ["one", "two"])

    def test_a_named_thread_is_refused_in_a_file_without_an_owner(self):
        agent = self.runner.start(actor(lambda text: [chat(text, prism.info().name), forget_owner()]))
        agent.call("chat", "one")
        with self.assertRaisesRegex(prism.PrismError, "thread ID 'other'.* under 'main'"):
            agent.fork("other").call("chat", "two")

    def test_an_actor_refuses_a_thread_that_is_named_after_its_adopted_fork(self):
        agent = self.runner.start(NamedChooser)
        agent.call("explore", {"before": ""})
        with self.assertRaisesRegex(prism.PrismError, "under 'shop-main/t1-a'"):
            agent.call("chat", "third")

    def test_memories_under_the_key_continue_in_forks_of_forks(self):
        agent = self.runner.start(actor(remember), type="chat", key="ada")
        agent.call("chat", "a")
        fork = agent.fork("chat/ada-2")
        fork.call("chat", "b")
        memories = ["memories/ada/a", "memories/ada/b", "memories/ada/c"]
        self.assertEqual(fork.fork("chat/bob").call("chat", "c"), [memories, ["memories/ada"], 3])

    def test_a_fork_continues_the_thread_from_its_turn(self):
        agent = self.runner.start(actor(chat))
        for text in ("one", "two"):
            agent.call("chat", text)
        self.assertEqual(agent.fork("other", at=1).call("chat", "new"), ["one", "new"])
        self.assertEqual(agent.call("chat", "history"), ["one", "two"])

    def test_a_thread_named_after_the_key_continues_in_forks_of_forks(self):
        code = actor(lambda text: chat(text, f"user-{prism.info().key}"))
        agent = self.runner.start(code, type="chat", key="ada")
        agent.call("chat", "one")
        fork = agent.fork("chat/ada-2")
        self.assertEqual(fork.call("chat", "history"), ["one"])
        fork.call("chat", "two")
        fork.replay()
        self.assertEqual(fork.fork("chat/bob").call("chat", "three"), ["one", "two", "three"])

    def test_a_turn_after_an_adoption_does_not_get_the_output_of_the_forks_turn(self):
        agent = self.runner.start(Chooser)
        agent.call("explore", {"before": ""})
        self.assertEqual(agent.call("chat", "third"), ["first", "second", "third"])

    def test_a_fork_does_not_get_the_output_of_its_parents_open_turn(self):
        agent = self.runner.start(Chooser)
        agent.call("chat", "one")
        agent.call("explore", {"before": "two"})
        self.assertEqual(agent.call("chat", "history"), ["one", "two", "first", "second"])
