"""Tests runs of the OpenAI Agents SDK, beyond the rules of the conformance suite."""

# needs: frameworks
# ruff: noqa: RUF012

import asyncio
import json
from unittest import mock

import agents
from agents import Runner, TResponseInputItem, function_tool
from openai_agents_case import AdapterCase, call, text

import prism
from prism.openai_agents import ActorSession


@function_tool
def look(item: str) -> dict[str, int]:
    return {"z": 1, item: 2}


class Runs(AdapterCase):
    def test_the_provider_gets_the_same_requests_as_without_prism(self):
        script = [call("look"), text()]

        async def run(kind, stream):
            agent = agents.Agent("chat", model=self.model(kind), tools=[look])
            if not stream:
                return (await Runner.run(agent, "hello")).to_input_list()
            result = Runner.run_streamed(agent, "hello")
            async for _ in result.stream_events():
                pass
            return result.to_input_list()

        async def run_all():
            kinds = (agents.OpenAIResponsesModel, agents.OpenAIChatCompletionsModel)
            histories = [await run(kind, stream) for kind in kinds for stream in (False, True)]
            return json.dumps([histories, [json.loads(it.body) for it in self.server.requests]], indent=1)

        self.server.load(script * 4)
        plain, self.server._count, self.maxDiff = asyncio.run(run_all()), 0, None
        self.assertEqual(json.loads(self.replayed(run_all, *script * 4)), json.loads(plain))

    def test_streamed_text_goes_to_the_step_and_the_program(self):
        async def run():
            events = [event async for event in Runner.run_streamed(self.agent(), "hello").stream_events()]
            raw = [event.data for event in events if event.type == "raw_response_event"]
            return [event.delta for event in raw if type(event).__name__ == "ResponseTextDeltaEvent"]

        self.assertEqual(self.replayed(run, {"status": 503}, text("Héllo")), ["Héllo"])
        self.assertEqual(self.handle.stream("model"), "Héllo")

    def test_a_guardrail_that_calls_a_model_trips_again(self):
        @agents.input_guardrail
        async def polite(context, agent, input):
            verdict = await self.answer(self.agent("judge"))
            return agents.GuardrailFunctionOutput(verdict, tripwire_triggered=True)

        run = lambda: self.answer(self.agent(input_guardrails=[polite]))  # noqa: E731
        self.assertIsInstance(self.replayed(run, text(), text()), agents.InputGuardrailTripwireTriggered)
        self.assertLessEqual(len(self.server.requests), 2)

    def test_a_replay_exports_no_trace(self):
        processor = mock.Mock(agents.TracingProcessor)
        agents.set_trace_processors([processor])
        agents.set_tracing_disabled(False)
        self.addCleanup(agents.set_trace_processors, [])

        async def run():
            processor.reset_mock()
            with agents.trace("chat"):
                await self.answer(self.agent(tools=[look]))
            self.effects.append(len(processor.mock_calls))

        self.replayed(run, call("look"), text())
        self.assertEqual([count > 0 for count in self.effects], [True, False])

    def test_identical_parallel_runs_are_refused(self):
        async def run():
            runs = [self.answer(self.agent()) for _ in range(2)]
            return (await asyncio.gather(*runs, return_exceptions=True))[1]

        self.assertIsInstance(self.replayed(run, text()), prism.UsageError)

    def test_runs_that_a_replay_cannot_repeat_are_refused(self):
        async def run():
            runs = [
                self.answer(self.agent(), session=agents.SQLiteSession("alice")),
                self.answer(self.agent(), conversation_id="conv_1"),
                self.answer(self.agent("shell", tools=[agents.ShellTool(executor=str)])),
            ]
            return [type(error) for error in await asyncio.gather(*runs, return_exceptions=True)]

        self.assertEqual(self.replayed(run), [prism.UsageError] * 3)
        self.assertEqual(self.server.requests, [])

    def test_a_request_with_a_hosted_mcp_tool_is_not_repeated(self):
        tool = agents.HostedMCPTool({"type": "mcp", "server_label": "shop", "server_url": "unused"})
        self.runner.crash_at("model", when="during")
        agent = self.start(lambda: self.answer(self.agent(tools=[tool])), text(), {"status": 500})
        self.assertEqual((agent.wait(), agent.reason), ("PARKED", "unknown_outcome"))
        agent.resume(retry=True)
        self.assertEqual((self.outcome().status_code, len(self.server.requests)), (500, 2))

    def test_a_cancelled_agent_ends_its_streamed_run(self):
        async def run():
            async for _ in Runner.run_streamed(self.agent(), "hello").stream_events():
                pass

        agent = self.start(run, {"status": 429, "headers": {"Retry-After": "600"}})
        agent.cancel()
        self.assertEqual((agent.wait(), self.seen), ("CANCELLED", []))


class Sessions(AdapterCase):
    def test_a_session_follows_its_actor_through_a_failed_turn_and_a_restart(self):
        case = self

        class Chat(prism.Actor):
            history: list[TResponseInputItem] = []

            def __init__(self):
                self._session = ActorSession(self)

            @prism.on_message
            def chat(self, text: str) -> str:
                return Runner.run_sync(case.agent(tools=[look]), text, session=self._session).final_output

        self.server.load([call("look"), text("A."), call("look"), {"status": 400}, text("B."), text("C.")])
        agent = self.runner.start(Chat)
        for message in ("first", "refused", "third"):
            agent.send(message)
        agent.replay()
        self.assertEqual(agent.call("chat", "fourth"), "C.")
        first, *_, last = (json.loads(request.body)["input"] for request in self.server.requests[1:])
        self.assertEqual(last[: len(first)], first)
        self.assertEqual(
            [it["content"] for it in last if it.get("role") == "user"], ["first", "third", "fourth"]
        )
        self.assertEqual(Chat.history, [])
