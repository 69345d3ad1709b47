"""Tests a LangGraph thread and store in the forks of an actor."""

# needs: frameworks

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
    @prism.on_message
    def chat(self, text: str) -> list[str]:
        return chat(text, prism.info().name)

    @prism.method
    def explore(self, before: str) -> None:
        if before:
            chat(before, prism.info().name)
        fork = self.at(prism.fork("a"))
        fork.chat("first")
        fork.chat("second")
        prism.adopt(fork)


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
def put_item(number: str) -> None:
    STORE.put(("items",), number, {})


class Forks(Case):
    def test_a_numbered_item_is_not_taken_for_the_forks_key(self):
        agent = self.runner.start(actor(put_item), type="chat", key="1")
        agent.call("chat", "1")
        with self.assertRaisesRegex(prism.PrismError, "not a number"):
            agent.fork("chat/2").call("chat", "2")

    def test_memories_under_the_key_continue_in_forks_of_forks(self):
        agent = self.runner.start(actor(remember), type="chat", key="ada")
        agent.call("chat", "a")
        fork = agent.fork("chat/ada-2")
        fork.call("chat", "b")
        memories = ["memories/bob/a", "memories/bob/b", "memories/bob/c"]
        self.assertEqual(fork.fork("chat/bob").call("chat", "c"), [memories, ["memories/bob"], 3])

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
