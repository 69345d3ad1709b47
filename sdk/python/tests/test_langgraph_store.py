"""Tests a graph's long-term memory in an actor."""

# needs: frameworks

from graphs import actor, assistant, caller, say, single
from langchain_core.tools import tool
from langgraph.config import get_store
from langgraph.store.memory import InMemoryStore
from test_runner import Case

import prism
from prism.langgraph import PrismStore

NOTES = ("notes",)


def remembering(store):
    def node(state):
        get_store().put(NOTES, text := state["messages"][-1].content, {"text": text})
        return {"messages": [",".join(sorted(item.key for item in get_store().search(NOTES)))]}

    graph = single(node, store=store)
    return actor(lambda text: say(graph, text))


class Stores(Case):
    def test_each_agent_keeps_its_memories_across_processes(self):
        chat = remembering(PrismStore())
        first, second = (self.runner.start(chat, name=name) for name in "ab")
        first.call("chat", "one")
        first.replay()
        self.assertEqual(second.call("chat", "other"), "other")
        self.assertEqual(first.call("chat", "two"), "one,two")

    def test_an_async_tool_saves_its_write(self):
        store = PrismStore()

        @tool
        async def note() -> str:
            """Take a note."""
            await store.aput(NOTES, "tea", {"cups": 2})
            return "noted"

        graph = assistant(caller(("note", {})), note)

        class Chat(prism.Actor):
            @prism.on_message
            async def chat(self, text: str) -> int:
                if text == "write":
                    await prism.langgraph.invoke.aio(graph, {"messages": [text]})
                return (await store.aget(NOTES, "tea")).value["cups"]

        agent = self.runner.start(Chat)
        agent.call("chat", "write")
        agent.replay()
        self.assertEqual(agent.call("chat", "read"), 2)

    def test_an_index_ranks_by_meaning(self):
        store = PrismStore(index={"dims": 2, "embed": lambda texts: [[1, 9 * ("tea" in it)] for it in texts]})

        @prism.step
        def recall(query: str) -> str:
            for text in ("cake", "green tea"):
                store.put(NOTES, text, {"text": text})
            return store.search(NOTES, query=query)[0].key

        agent = self.runner.start(actor(recall))
        self.assertEqual([agent.call("chat", query) for query in ("tea", "pie")], ["green tea", "cake"])

    def test_a_write_that_a_replay_would_repeat_is_refused(self):
        agent = self.runner.start(actor(lambda text: PrismStore().put(NOTES, text, {})))
        with self.assertRaisesRegex(prism.PrismError, "@prism.step"):
            agent.call("chat", "one")

    def test_a_write_to_memory_is_refused_only_in_a_message_turn(self):
        agent = self.runner.start(remembering(InMemoryStore()))
        with self.assertRaisesRegex(prism.PrismError, "store=PrismStore"):
            agent.call("chat", "one")
        self.assertEqual(agent.call("run", {"body": "two"}), "two")
