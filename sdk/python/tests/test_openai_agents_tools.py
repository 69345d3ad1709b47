"""Tests the tools and handoffs of the OpenAI Agents SDK, beyond the rules of the conformance suite."""

# needs: frameworks

import asyncio
from dataclasses import dataclass, field
from decimal import Decimal

import agents
from agents import RunContextWrapper, Runner, function_tool
from openai_agents_case import AdapterCase, call, text

import prism
from prism.openai_agents import outside_step, tool_policy


@dataclass
class Cart:
    items: list[str] = field(default_factory=list)


@dataclass
class Receipt:
    total: Decimal


class Tools(AdapterCase):
    def pay(self, outcome="paid", **options):
        def pay(item: str):
            self.effects.append(item)
            if isinstance(outcome, Exception):
                raise outcome
            return outcome

        return function_tool(pay, **options)

    def test_a_replay_restores_changes_to_the_context(self):
        @function_tool
        async def add(context: RunContextWrapper[Cart], item: str) -> None:
            self.effects.append(item)
            context.context.items.append(item)

        async def run():
            await self.answer(self.agent(tools=[add]), context=(cart := Cart()))
            return cart.items

        self.assertCountEqual(self.replayed(run, call("add", "pen", "ink"), text()), ["pen", "ink"])
        self.assertEqual(len(self.effects), 2)

    def test_an_object_is_rebuilt_from_the_return_hint(self):
        @function_tool
        def pay(item: str) -> Receipt:
            return Receipt(Decimal("1.50"))

        agent = self.agent(tools=[pay], tool_use_behavior="stop_on_first_tool", output_type=Receipt)
        self.assertEqual(self.replayed(lambda: self.answer(agent), call("pay")), Receipt(Decimal("1.50")))

    def test_the_model_gets_any_output_as_the_library_formats_it(self):
        image = agents.ToolOutputImage(image_url="data:image/png;base64,AA==")
        outputs = [Receipt(Decimal(1)), (1, 2), {1: "a"}, {"$prism.tool": {}, "output": 1}, image, [image]]

        async def run():
            runs = [await Runner.run(self.agent(tools=[self.pay(each)]), "hello") for each in outputs]
            return [run.to_input_list()[-3]["output"] for run in runs]

        self.server.load(script := [call("pay"), text()] * len(outputs))
        self.assertEqual(asyncio.run(run()), self.replayed(run, *script))

    def test_only_the_last_error_reaches_the_handler(self):
        errors = []
        pay = self.pay(KeyError("card"), failure_error_function=lambda _, error: errors.append(error) or "no")
        agent = self.agent(tools=[tool_policy(max_attempts=2)(pay)])
        self.assertEqual(self.replayed(lambda: self.answer(agent), call("pay"), text()), "Done.")
        self.assertEqual((len(self.effects), [type(error) for error in errors]), (2, [KeyError]))

    def test_an_error_without_a_handler_reaches_the_program(self):
        agent = self.agent(tools=[self.pay(KeyError("card"), failure_error_function=None)])
        self.assertIsInstance(self.replayed(lambda: self.answer(agent), call("pay")).__cause__, KeyError)
        self.assertEqual(self.effects, ["book"])

    def test_a_permanent_error_ends_the_run(self):
        agent = self.agent(tools=[tool_policy(max_attempts=3)(self.pay(prism.PermanentError("stolen")))])
        self.assertIsInstance(self.replayed(lambda: self.answer(agent), call("pay")), agents.UserError)
        self.assertEqual(self.effects, ["book"])

    def test_a_timeout_goes_to_the_model_and_is_not_repeated(self):
        async def hang(item: str) -> None:
            self.effects.append(item)
            await asyncio.Event().wait()

        own = function_tool(hang, timeout=0.01)
        prisms = tool_policy(timeout=0.01)(function_tool(hang, name_override="stall"))
        agent = self.agent(tools=[own, prisms])
        self.assertEqual(
            self.replayed(lambda: self.answer(agent), call("hang"), call("stall"), text()), "Done."
        )
        self.assertEqual((self.server.requests[-1].body.count("timed out"), len(self.effects)), (2, 2))

    def test_the_usage_that_a_tool_adds_is_the_same_in_a_replay(self):
        @function_tool
        async def ask(context: RunContextWrapper[None], item: str) -> None:
            context.usage.add((await Runner.run(self.agent("expert"), item)).context_wrapper.usage)

        async def run():
            return (await Runner.run(self.agent(tools=[ask]), "hello")).context_wrapper.usage.total_tokens

        self.assertEqual(self.replayed(run, call("ask"), text(), text()), 30)
        self.assertEqual(self.handle.usage["tokens"], 30)

    def test_a_run_resumes_after_the_approval_of_a_delegates_tool(self):
        async def run():
            clerk = self.agent("clerk", tools=[self.pay(needs_approval=True)])
            agent = self.agent(tools=[clerk.as_tool("ask", "", parameters=Question)])
            state = (result := await Runner.run(agent, "hello")).to_state()
            await prism.approval.aio("Pay?")
            state.approve(result.interruptions[0])
            return (await Runner.run(agent, state)).final_output

        agent = self.start(run, call("ask"), call("pay"), text("Paid."), text())
        agent.replay()
        agent.approve()
        self.assertEqual((self.outcome(), self.effects), ("Done.", ["book"]))

    def test_a_tool_outside_a_step_waits_without_a_process(self):
        @outside_step
        @function_tool
        async def confirm(item: str) -> bool:
            return bool(await prism.approval.aio(item))

        agent = self.start(lambda: self.answer(self.agent(tools=[confirm])), call("confirm"), text())
        agent.replay()
        agent.approve()
        self.assertEqual((self.outcome(), len(self.server.requests)), ("Done.", 2))

    def test_a_policy_below_function_tool_is_refused(self):
        with self.assertRaises(TypeError):
            tool_policy(on_crash="retry")(lambda item: item)


@dataclass
class Question:
    item: str


class Handoffs(AdapterCase):
    def test_a_callback_runs_once(self):
        def note(context):
            self.effects.append("note")
            context.context.items.append("seat")

        async def run():
            agent = self.agent(handoffs=[agents.handoff(self.agent("seats"), on_handoff=note)])
            result = await Runner.run(agent, "hello", context=(cart := Cart()))
            return result.last_agent.name, cart.items

        self.assertEqual(self.replayed(run, call("transfer_to_seats"), text()), ("seats", ["seat"]))
        self.assertEqual((self.effects, self.labels), (["note"], ["model", "handoff", "model", "deliver"]))

    def test_a_crash_repeats_a_handoff_without_a_callback(self):
        self.runner.crash_at("handoff", when="during")
        agent = self.agent(handoffs=[self.agent("seats")])
        self.assertEqual(
            self.replayed(lambda: self.answer(agent), call("transfer_to_seats"), text()), "Done."
        )

    def test_a_handoff_that_selects_its_agent_is_refused(self):
        async def select(context, arguments):
            return self.agent("seats")

        agent = self.agent(handoffs=[agents.Handoff("route", "", {}, select, "seats")])
        self.assertIsInstance(self.replayed(lambda: self.answer(agent), call("route")), prism.UsageError)
