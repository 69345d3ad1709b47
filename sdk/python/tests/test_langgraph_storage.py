"""Tests the size and the history of the LangGraph checkpointer's files."""

# needs: frameworks

import os
import random
import sqlite3
import zlib
from contextlib import closing

from graphs import MAIN, actor, say, single, texts
from langgraph.checkpoint.serde.encrypted import EncryptedSerializer
from langgraph.checkpoint.sqlite import SqliteSaver
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Send
from pydantic import BaseModel
from test_runner import Case

import prism
from prism.langgraph import PrismSaver, invoke

# These turns fill one page of old checkpoints and several segments.
REPLY_BYTES, TURNS = 15_000, 20


def talk(_):
    return {"messages": [("ai", os.urandom(REPLY_BYTES // 2).hex())]}


def echo(state):
    return {"messages": [("ai", state["messages"][-1].content.upper())]}


def size(directory):
    return sum(path.stat().st_size for path in directory.rglob("*") if path.is_file())


def stored_bytes(directory):
    segments = [zlib.decompress(path.read_bytes()) for path in directory.glob("langgraph.db.d/*")]
    return b"".join([(directory / "langgraph.db").read_bytes(), *segments])


class Cipher:
    def encrypt(self, data):
        key = os.urandom(8)
        return "test", key + self.decrypt("test", key + data)

    def decrypt(self, _, data):
        return bytes(a ^ b for a, b in zip(data[8:], random.Random(data[:8]).randbytes(len(data))))


class Size(Case):
    def assert_linear(self, graph):
        agent = self.runner.start(actor(lambda _: bool(invoke(graph, {"messages": ["more"]}))))
        for _ in range(TURNS):
            self.assertTrue(agent.call("chat", ""))
            agent.replay()
        self.assertLess(size(agent.directory), 3 * TURNS * REPLY_BYTES)
        return agent

    def test_finished_turns_leave_a_small_database(self):
        file = self.assert_linear(single(talk)).directory / "langgraph.db"
        self.assertLess(file.stat().st_size, 300_000)
        with closing(sqlite3.connect(file)) as connection:
            self.assertEqual(connection.execute("SELECT count(*) FROM invocations").fetchone(), (1,))

    def test_a_send_and_a_subgraph_share_the_history(self):
        builder = StateGraph(MessagesState).add_node("inner", single(talk, checkpointer=None))
        builder.add_conditional_edges(START, lambda state: Send("inner", state))
        self.assert_linear(builder.compile(checkpointer=PrismSaver()))

    def test_a_growing_string_is_shared(self):
        class State(BaseModel):
            log: str = ""

        self.assert_linear(single(lambda state: {"log": state.log + talk(state)["messages"][0][1]}, State))

    def test_encrypted_messages_are_shared(self):
        graph = single(talk, checkpointer=PrismSaver(serde=EncryptedSerializer(Cipher())))
        self.assertNotIn(b"more", stored_bytes(self.assert_linear(graph).directory))


class History(Case):
    def test_old_checkpoints_match_those_of_langgraphs_own_saver(self):
        def play(graph):
            for turn in range(40):
                graph.invoke({"messages": [f"turn {turn}"]}, MAIN)
            old = [*graph.get_state_history(MAIN)][-5]
            graph.invoke(None, graph.update_state(old.config, {"messages": ["fork"]}, as_node=START))
            selections = [{}, {"before": old.config, "limit": 2}, {"filter": {"source": "input"}}]
            states = [state for options in selections for state in graph.get_state_history(MAIN, **options)]
            return [[it.next, it.metadata, len(it.tasks), texts(graph, it.config)] for it in states]

        with SqliteSaver.from_conn_string(":memory:") as saver:
            expected = play(single(echo, checkpointer=saver))
        self.assertTrue(self.start(lambda: play(single(echo)) == expected).result())

    def test_a_message_that_changes_in_place_is_stored_again(self):
        def censor(state):
            state["messages"][0].content += "!"
            return {"messages": state["messages"][:1]}

        def main():
            say(graph := single(censor), "a")
            say(graph, "b")
            return texts(graph)

        self.assertEqual(self.start(main).result(), ["a!!", "b"])

    def test_deleting_a_thread_removes_its_text_and_keeps_the_others(self):
        graph, other = single(echo), {"configurable": {"thread_id": "other"}}

        def handle(text):
            if text == "delete":
                graph.checkpointer.delete_thread("other")
            elif text != "history":
                say(graph, "secret", other)
                say(graph, text)
            return [len(texts(graph)), len(texts(graph, other)), len([*graph.get_state_history(MAIN)])]

        agent = self.runner.start(actor(handle))
        for text in [*map(str, range(12)), "delete"]:
            agent.send(text)
        agent.replay()
        self.assertEqual(agent.call("chat", "history"), [24, 0, 36])
        self.assertNotIn(b"secret", stored_bytes(agent.directory))

    def test_a_file_of_the_released_format_is_converted(self):
        def main():
            with SqliteSaver.from_conn_string(str(prism.directory() / "langgraph.db")) as saver:
                for _ in range(20):
                    output = single(talk, checkpointer=saver).invoke({"messages": ["more"]}, MAIN)
                saver.conn.execute("CREATE TABLE invocations (name PRIMARY KEY, start, type, output)")
                row = "graph:main", "", *saver.serde.dumps_typed(output)
                saver.conn.execute("INSERT INTO invocations VALUES (?, ?, ?, ?)", row)
                saver.conn.commit()
            graph = single(talk)
            replayed, continued = (invoke(graph, {"messages": ["more"]})["messages"] for _ in range(2))
            return replayed == continued[:-2] == output["messages"], len([*graph.get_state_history(MAIN)])

        agent = self.start(main)
        self.assertEqual(agent.result(), [True, 63])
        self.assertLess(size(agent.directory), 3 * 20 * REPLY_BYTES)
