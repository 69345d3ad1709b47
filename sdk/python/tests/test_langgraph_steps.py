"""Tests the steps that the LangGraph adapter adds, beyond the cases of the conformance suite."""

# needs: frameworks

import asyncio
import itertools
import math
from typing import Annotated

from graphs import APIStatusError, Model, actor, assistant, caller, say, single
from langchain_core.messages import SystemMessage, ToolMessage
from langchain_core.tools import InjectedToolCallId, tool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.types import Command, interrupt
from test_runner import Case, effect, effects

import prism
from prism.langgraph import invoke


@tool
def pay(item: str) -> str:
    """Pay."""
    effects.append(item)
    return "paid"


@tool
def confirm(question: str) -> str:
    """Ask the user."""
    return f"{question}={interrupt(question)}"


def failing(*errors, then="ok"):
    errors = iter(errors)

    def answer(_):
        if error := next(errors, None):
            raise error
        return then

    return Model(answer=answer)


def reply(model, state):
    return {"messages": [model.invoke(state["messages"])]}


class GraphCase(Case):
    def ask(self, graph):
        return self.start(lambda: say(graph, "hi"))

    def labels(self, agent):
        return [step.label for step in agent.steps if step.label not in ("start", "end")]


class Tools(GraphCase):
    def test_a_crash_in_a_tool_that_a_node_calls_parks_the_agent(self):
        self.runner.crash_at("tool", when="during")
        agent = self.ask(single(lambda _: {"messages": [pay.invoke({"item": "tea"})]}))
        self.assertEqual((agent.wait(), agent.reason), ("PARKED", "unknown_outcome"))
        agent.resume(result="checked")
        self.assertEqual((agent.result(), effects), ("checked", ["tea"]))

    def test_a_tool_inside_a_tool_needs_one_decision(self):
        shop = tool("shop", description="Shop.")(lambda item: pay.invoke(item))
        agent = self.runner.start(actor(lambda _: say(graph, "hi")))
        graph = assistant(caller(("shop", {"item": "tea"})), shop)
        self.runner.crash_at("tool", when="during")
        agent.send("")
        agent.resume(result="checked")
        self.assertEqual((agent.turns[0].result, effects), ("checked", ["tea"]))
        self.assertEqual(self.labels(agent), ["receive"])

    def test_a_node_that_restarts_after_an_outage_replays_its_tools(self):
        outages = [APIStatusError(503)]

        def node(_):
            pay.invoke({"item": "tea"})
            if outages:
                raise outages.pop()

        self.assertEqual((self.ask(single(node)).result(), effects), ("hi", ["tea"]))

    def test_a_tool_that_is_a_step_or_opts_out_gets_no_other(self):
        own = tool("own", description="Act.")(effect)
        waits = tool("waits", description="Wait.")(lambda: prism.sleep("1d"))
        waits.metadata = {"prism": False}
        agent = self.ask(assistant(caller(("own", {"text": "a"}), ("waits", {})), own, waits))
        agent.result()
        self.assertCountEqual(self.labels(agent), ["model.request", "effect", "sleep", "model.request"])

    def test_a_timeout_goes_to_the_model(self):
        @tool
        async def slow() -> str:
            """Wait."""
            await asyncio.sleep(60)

        async def main():
            return (await invoke.aio(graph, {"messages": ["hi"]}))["messages"][-2].status

        slow.metadata = {"prism": {"timeout": 1}}
        graph = assistant(caller(("slow", {})), slow)
        self.assertEqual(self.start(main).result(), "error")

    def test_an_operator_can_supply_the_result_of_a_tool_that_they_failed(self):
        self.runner.crash_at("tool", when="during")
        agent = self.ask(assistant(caller(("pay", {"item": "tea"})), pay))
        agent.resume(fail=True)
        agent.resume(result="checked")
        self.assertEqual((agent.result(), effects), ("checked", ["tea"]))

    def test_an_unknown_option_is_refused_before_the_call(self):
        odd = pay.model_copy(update={"metadata": {"prism": {"attempts": 2}}})
        agent = self.ask(assistant(caller(("pay", {"item": "tea"})), odd))
        self.assertEqual((agent.wait(), effects), ("FAILED", []))

    def test_a_command_is_replayed(self):
        class State(MessagesState):
            cart: dict

        cart = {"$": [b"\xff", math.inf, {1: {2}}]}

        @tool
        def add(id: Annotated[str, InjectedToolCallId]) -> Command:
            """Add."""
            effects.append("add")
            return Command(update={"cart": cart, "messages": [ToolMessage("added", tool_call_id=id)]})

        graph = assistant(caller(("add", {})), add, state=State)
        self.runner.crash_at("tool")
        agent = self.start(lambda: invoke(graph, {"messages": ["hi"]})["cart"] == cart)
        self.assertEqual((agent.result(), effects), (True, ["add"]))

    def test_a_replay_raises_the_tools_own_exception(self):
        @tool
        def look() -> str:
            """Look."""
            raise KeyError(effects.append("look"))

        self.runner.crash_at("tool")
        agent = self.ask(assistant(caller(("look", {})), look, handle_tool_errors=(KeyError,)))
        self.assertIn("KeyError", agent.result())
        self.assertEqual(effects, ["look"])

    def test_each_answer_reaches_the_call_that_asked(self):
        calls = [("confirm", {"question": "a"}), ("pay", {"item": "tea"}), ("confirm", {"question": "b"})]
        graph = assistant(caller(*calls), confirm, pay)

        def main():
            output = invoke(graph, {"messages": ["hi"]})
            while asked := output.get("__interrupt__"):
                output = invoke(graph, Command(resume=asked[0].value.upper()))
            return output["messages"][-1].content

        self.assertEqual((self.start(main).result(), effects), ("a=A,paid,b=B", ["tea"]))

    def test_a_replayed_delegate_does_not_lend_its_state_to_the_next(self):
        expert = single(lambda state: {"messages": [state["messages"][0].content]}, checkpointer=None)
        ask = tool("ask", description="Ask.")(lambda text: expert.invoke({"messages": [text]})["messages"])
        self.runner.crash_at("tool")
        graph = single(lambda _: {"messages": [ask.invoke(text)[-1].content for text in "ab"]})
        self.assertEqual(self.ask(graph).result(), "b")

    def test_a_resume_repeats_a_refused_request_but_not_a_handled_failure(self):
        model = failing(APIStatusError(401))
        late = tool("late", description="Pay.")(lambda item: effects.append("late") or 1 / 0)

        def node(state):
            self.assertRaises(ZeroDivisionError, late.invoke, "")
            return reply(model, state)

        agent = self.ask(single(node))
        self.assertEqual((agent.wait(), len(model.requests)), ("FAILED", 1))
        agent.resume()
        self.assertEqual((agent.result(), effects), ("ok", ["late"]))


class Models(GraphCase):
    def test_a_request_in_the_programs_step_is_charged_once(self):
        @prism.step
        def ask(reports):
            prism.report_usage(tokens=reports)
            return failing().invoke("hi").content

        agent = self.ask(single(lambda _: {"messages": [ask(0), ask(12)]}))
        agent.result()
        self.assertEqual((self.labels(agent), agent.usage["tokens"]), (["ask", "ask"], 22))

    def test_subgraphs_are_charged_with_or_without_a_checkpointer(self):
        for checkpointer in (None, False):
            inner = single(lambda state: reply(failing(), state), checkpointer=checkpointer)
            self.runner.crash_at("model.request")
            agent = self.start(lambda i=inner: say(single(i), "hi"), name=str(checkpointer).lower())
            self.assertEqual((agent.result(), agent.usage["tokens"]), ("ok", 10))

    def test_each_node_of_a_subgraph_has_steps_of_its_own(self):
        model = Model(answer=lambda _: str(len(model.requests)))
        nodes = [(name, lambda _: {"messages": [model.invoke("hi"), effect("")][:1]}) for name in "ab"]
        inner = StateGraph(MessagesState).add_sequence(nodes).add_edge(START, "a").compile()
        self.runner.crash_at("effect")
        agent = self.ask(single(inner))
        self.assertEqual((agent.result(), len({step.name.split("/")[0] for step in agent.steps})), ("2", 3))

    def test_a_fallback_is_used_at_once(self):
        first = failing(APIStatusError(503), then="first")
        agent = self.ask(single(lambda state: reply(first.with_fallbacks([failing()]), state)))
        self.assertEqual(agent.result(), "ok")

    def test_changing_instructions_keep_an_interrupted_requests_step(self):
        model, clock = failing(), itertools.count()
        self.runner.crash_at("model.request", when="during")
        agent = self.ask(
            single(lambda _: {"messages": [model.invoke([SystemMessage(str(next(clock))), "hi"])]})
        )
        self.assertEqual((agent.result(), self.labels(agent)), ("ok", ["model.request"]))

    def test_requests_that_differ_only_in_instructions_are_not_swapped(self):
        model, roles = Model(answer=lambda messages: messages[0].content), ["a", "b"]

        def node(_):
            roles.reverse()
            answers = {role: model.invoke([SystemMessage(role), "hi"]).content for role in roles}
            return {"messages": [effect(answers["a"] + answers["b"])]}

        self.runner.crash_at("effect", when="before")
        self.assertEqual(self.ask(single(node)).result(), "ab")

    def test_a_stream_is_one_step(self):
        def blocking(_):
            return {"messages": ["".join(chunk.content for chunk in model.stream("hi"))]}

        async def asynchronous(_):
            return {"messages": ["".join([chunk.content async for chunk in model.astream("hi")])]}

        async def main():
            return (await invoke.aio(single(node), {"messages": []}))["messages"][-1].content

        for node in (blocking, asynchronous):
            model = failing(APIStatusError(503))
            self.runner.crash_at("model.request", when="after")
            agent = self.start(main, name=node.__name__)
            self.assertEqual((agent.result(), agent.usage["tokens"], len(model.requests)), ("ok", 10, 2))

    def test_a_stream_that_breaks_restarts_its_node(self):
        def tokens(_):
            yield "o"
            if len(model.requests) == 1:
                raise APIStatusError(503)
            yield "k"

        model = Model(answer=tokens)
        graph = single(lambda _: {"messages": ["".join(chunk.content for chunk in model.stream("hi"))]})
        self.assertEqual(self.ask(graph).result(), "ok")
