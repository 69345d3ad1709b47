"""Tests a LangGraph thread as the memory of an actor."""

# needs: frameworks

import asyncio
from contextlib import suppress

from graphs import MAIN, APIStatusError, Model, actor, assistant, caller, say, single, texts
from langchain_core.tools import tool
from langgraph.types import Command, interrupt
from test_langgraph_steps import confirm, pay
from test_runner import Case, effect, effects

import prism
from prism.langgraph import invoke


def answer(messages):
    if any(message.content == "too long" for message in messages):
        raise APIStatusError(400)
    return "ok"


# Each agent gets its own file from this graph's checkpointer.
GRAPH = assistant(Model(answer=answer))


def chat(text):
    if text != "history":
        say(GRAPH, text)
    assert text != "bad"
    return texts(GRAPH)


def converse(graph):
    def handle(body):
        output = invoke(graph, Command(**body) if isinstance(body, dict) else {"messages": [body]})
        assert output["messages"][-1].content != "bad"
        return "?" if "__interrupt__" in output else output["messages"][-1].content

    return actor(handle)


class Turns(Case):
    def test_agents_share_a_graph_but_not_its_threads(self):
        first, second = (self.runner.start(actor(chat), name=name) for name in "ab")
        first.call("chat", "one")
        first.replay()
        self.assertEqual(second.call("chat", "other"), ["other", "ok"])
        self.assertEqual(first.call("chat", "two"), ["one", "ok", "two", "ok"])

    def test_a_tool_that_changes_an_attribute_gets_the_answer_to_its_interrupt(self):
        class Shop(prism.Actor):
            cart: list[str] = []  # noqa: RUF012

            @prism.step(ignore=["self"])
            def reserve(self) -> None:
                self.cart.append("tea")

            def buy(self) -> str:
                """Buy."""
                self.reserve()
                return interrupt("sure?")

            @prism.on_message
            def chat(self, text: str) -> list[object]:
                model = Model(answer=lambda it: it[-1].content if it[-1].type == "tool" else [("buy", {})])
                given = Command(resume=text) if text == "yes" else {"messages": [text]}
                return [invoke(assistant(model, tool(self.buy)), given)["messages"][-1].content, self.cart]

        agent = self.runner.start(Shop)
        agent.call("chat", "buy")
        self.assertEqual(agent.call("chat", "yes"), ["yes", ["tea"]])

    def test_a_tool_of_a_finished_node_keeps_its_change_to_an_attribute(self):
        class Shop(prism.Actor):
            cart: list[str] = []  # noqa: RUF012

            def add(self, item: str) -> str:
                """Add to the cart."""
                self.cart.append(item)
                return item

            @prism.on_message
            def chat(self, item: str) -> list[str]:
                def answer(messages):
                    if messages[-1].type != "tool":
                        return [("add", {"item": item})]
                    effect(item)
                    return "ok"

                say(assistant(Model(answer=answer), tool(self.add)), item)
                prism.sleep(1)
                return self.cart

        agent = self.runner.start(Shop)
        self.runner.crash_at("effect", when="before")
        self.assertEqual(agent.call("chat", "tea"), ["tea"])
        self.runner.crash_at("sleep")
        self.assertEqual(agent.call("chat", "jam"), ["tea", "jam"])

    def test_a_failed_turn_leaves_no_trace_in_the_thread(self):
        agent = self.runner.start(actor(chat))
        for text in ("too long", "one", "too long", "bad"):
            agent.send(text)
        agent.replay()
        self.assertEqual(agent.call("chat", "history"), ["one", "ok"])
        self.assertEqual(agent.call("chat", "two"), ["one", "ok", "two", "ok"])

    def test_a_turn_that_fails_in_its_replay_is_undone(self):
        agent = self.runner.start(
            actor(lambda text: chat(text) if text != "late" else (chat(text), effect(""), 1 / 0))
        )
        self.runner.crash_at("effect")
        agent.send("late")
        self.assertEqual(agent.call("chat", "history"), [])

    def test_a_refused_input_is_dropped_although_the_handler_catches_the_error(self):
        def handle(text):
            with suppress(APIStatusError):
                return chat(text)
            return chat("shorter")

        self.assertEqual(self.runner.start(actor(handle)).call("chat", "too long"), ["shorter", "ok"])

    def test_a_turn_that_times_out_is_undone(self):
        async def node(state):
            await asyncio.sleep(60 if state["messages"][-1].content == "slow" else 0)

        graph = single(node)

        class Chat(prism.Actor):
            @prism.on_message
            async def chat(self, text):
                output = await asyncio.wait_for(invoke.aio(graph, {"messages": [text]}), 10)
                return [message.content for message in output["messages"]]

        agent = self.runner.start(Chat)
        agent.send("slow")
        self.assertEqual(agent.call("chat", "quick"), ["quick"])

    def test_a_failed_method_keeps_its_changes(self):
        agent = self.runner.start(actor(chat))
        self.assertRaises(prism.PrismError, agent.call, "run", {"body": "bad"})
        self.assertEqual(agent.call("chat", "history"), ["bad", "ok"])

    def test_a_skipped_turn_is_undone(self):
        graph = assistant(caller(("pay", {"item": "tea"})), pay)
        agent = self.runner.start(actor(lambda text: texts(graph) if text == "history" else say(graph, text)))
        self.runner.crash_at("tool", when="during")
        agent.send("buy")
        agent.resume(skip_turn=True)
        self.assertEqual(agent.call("chat", "history"), [])

    def test_an_invocation_inside_a_replayed_step_is_kept(self):
        @prism.step
        def ask(text):
            return chat(text)

        agent = self.runner.start(actor(lambda text: ask(text)))
        self.runner.crash_at("ask")
        agent.send("one")
        self.assertEqual(agent.call("chat", "history"), ["one", "ok"])

    def test_steps_before_an_interrupt_do_not_run_again_in_later_turns(self):
        @tool
        def book() -> str:
            """Book."""
            return effect("held") + interrupt("first") + interrupt("second")

        agent = self.runner.start(
            converse(assistant(caller(("pay", {"item": "tea"}), ("book", {})), pay, book))
        )
        for body in ("go", {"resume": "1"}):
            self.assertEqual(agent.call("chat", body), "?")
            agent.replay()
        self.assertEqual(agent.call("chat", {"resume": "2"}), "paid,held12")
        self.assertCountEqual(effects, ["tea", "held"])

    def test_a_failed_answer_leaves_the_question_open(self):
        inner = single(lambda _: {"messages": [interrupt("?")]}, checkpointer=None)
        agent = self.runner.start(converse(single(inner)))
        agent.send("go")
        agent.send({"resume": "bad"})
        self.assertEqual(agent.call("chat", {"resume": "good"}), "good")

    def test_a_message_that_ignores_a_question_closes_its_tool_call(self):
        graph = assistant(caller(("confirm", {"question": "a"})), confirm)

        def handle(text):
            say(graph, text)
            return [message.type for message in graph.get_state(MAIN).values["messages"]]

        agent = self.runner.start(actor(handle))
        agent.send("one")
        self.assertEqual(agent.call("chat", "two"), ["human", "ai", "tool", "human", "ai"])
