"""An approved tool call runs once, although its turn fails and the rollback restores the approval."""

# needs: frameworks

import asyncio
import json
import sys
import unittest
from pathlib import Path
from typing import Any
from unittest import mock

sys.path.append(str(Path(__file__).resolve().parents[3] / "test/adapters"))

import agents
import mock_model
import openai
import pydantic_ai
from langchain.agents import create_agent
from langchain.agents.middleware import HumanInTheLoopMiddleware
from langchain_openai import ChatOpenAI
from langgraph.types import Command
from pydantic_ai.models.openai import OpenAIChatModel
from pydantic_ai.providers.openai import OpenAIProvider

import prism
import prism.openai_agents
from prism.agents.carried_calls import CarriedCalls
from prism.agents.pending_calls import PendingCalls
from prism.langgraph import PrismSaver, invoke
from prism.pydantic_ai import PrismDurability
from prism.testing import Runner

agents.set_tracing_disabled(True)
CALL, REFUSAL, ANSWER = {"calls": [{"tool": "pay", "item": "book"}]}, {"status": 400}, {"text": "Done."}
DECISIONS = ("yes", "no")


@prism.step
async def deliver() -> None:
    """The process dies after this step, so that each turn is replayed."""


@prism.step
async def confirm() -> None:
    """A crash in this step parks the agent."""


class Cases:
    def setUp(self):
        self.runner = self.enterContext(Runner(timeout=120))
        self.model = self.enterContext(mock_model.MockModel(lambda: 0))
        # Every response uses the same call ID.
        completion = mock_model._completion
        self.enterContext(mock.patch.object(mock_model, "_completion", lambda _, it: completion(1, it)))
        self.payments, self.error, self.catches = 0, None, False

        async def pay(item: str) -> str:
            """Pay for an item."""
            self.payments += 1
            self.actor.paid.append(item)
            if self.error:
                raise self.error
            return f"receipt-{self.payments}"

        self.pay = pay

    def start(self, decorator=prism.on_message):
        case, self.subject = self, None if decorator is prism.on_message else "answer"

        class Chat(prism.Actor):
            saved: Any = None
            paid: list[str] = []  # noqa: RUF012

            @decorator
            async def answer(self, text: str) -> None:
                case.actor = self
                if text == "status":
                    return
                try:
                    self.saved = await case.chat(self.saved, text)
                except openai.BadRequestError:
                    if not case.catches:
                        raise
                finally:
                    await deliver()

        self.agent = self.runner.start(Chat)
        self.say("buy", CALL)

    def say(self, text, response, state="COMPLETED"):
        self.model.load([response])
        self.runner.crash_at("deliver")
        self.agent.send({"text": text} if self.subject else text, subject=self.subject)
        self.runner.advance("1h")
        self.assertEqual((self.agent.state, self.agent.turns[-1].state), ("WAITING", state))

    def tool_results(self):
        messages = json.loads(self.model.requests[-1].body)["messages"]
        return [it["content"] for it in messages if it["role"] == "tool"]

    def check_runs_once(self, sent):
        self.start()
        self.say("yes", REFUSAL, "FAILED")
        self.say("yes", REFUSAL, "FAILED")
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 1)
        self.assertIn(sent, self.model.requests[-1].body)
        self.assertNotIn("earlier turn", self.model.requests[-1].body)

    def test_a_later_approval_gets_the_result(self):
        self.check_runs_once("receipt-1")
        self.assertNotIn("$prism", self.model.requests[-1].body)
        self.assertEqual(self.actor.paid, ["book"])
        self.say("buy again", CALL)
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 2)

    def test_a_failed_method_does_not_repeat_the_call(self):
        self.start(prism.method)
        self.say("yes", REFUSAL, "FAILED")
        self.say("yes", ANSWER)
        self.assertEqual((self.payments, self.actor.paid), (1, ["book"]))
        self.assertEqual(self.tool_results(), ["receipt-1"])
        self.say("buy again", CALL)
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 2)

    def test_a_later_approval_gets_the_error(self):
        self.error = TimeoutError("no answer")
        self.check_runs_once("no answer")
        self.assertNotIn("StepFailed", self.model.requests[-1].body)

    def test_a_later_denial_gets_the_result(self):
        self.start()
        self.say("yes", REFUSAL, "FAILED")
        self.say("no", REFUSAL, "FAILED")
        self.say("no", ANSWER)
        self.assertEqual(self.payments, 1)
        (result,) = self.tool_results()
        self.assertRegex(
            result, r'^This call already ran.* Its result: "receipt-1"\n\n.*(denied|reject|not appr)'
        )

    def test_a_later_denial_gets_the_error(self):
        self.error = TimeoutError("no answer")
        self.start()
        self.say("yes", REFUSAL, "FAILED")
        self.say("no", ANSWER)
        self.assertRegex(self.tool_results()[0], "^This call already ran.*no answer")

    def test_a_denial_after_a_skipped_turn_says_that_the_call_may_have_run(self):
        self.start()
        self.runner.crash_at("tool", when="during")
        self.agent.send("yes")
        self.agent.resume(skip_turn=True)
        self.say("yes", REFUSAL, "FAILED")
        self.say("no", ANSWER)
        self.assertRegex(self.tool_results()[0], "^This call may have run")

    def test_a_denial_of_a_call_that_never_ran_is_unchanged(self):
        self.start()
        self.say("no", REFUSAL, "FAILED")
        self.say("no", ANSWER)
        self.assertEqual(self.payments, 0)
        self.assertNotIn("earlier turn", self.tool_results()[0])

    def test_an_error_that_failed_the_turn_is_not_kept(self):
        self.start()
        self.error = prism.PermanentError("no account")
        self.say("yes", ANSWER, "FAILED")
        self.error = None
        self.say("yes", ANSWER)
        self.assertIn("receipt-2", self.model.requests[-1].body)

    def test_a_call_that_prism_failed_does_not_run_again(self):
        self.start()
        self.error = prism.UsageError("misuse after the effect")
        self.say("yes", ANSWER, "FAILED")
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 1)
        self.assertIn("may have taken effect", self.model.requests[-1].body)

    def test_a_call_whose_result_cannot_be_recorded_does_not_run_again(self):
        async def pay(item: str) -> str:
            """Pay for an item."""
            self.payments += 1
            return "x" * (17 << 20)

        self.pay = pay
        self.start()
        self.say("yes", ANSWER, "FAILED")
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 1)

    def test_a_call_that_the_program_cancelled_does_not_run_again(self):
        async def pay(item: str) -> str:
            """Pay for an item."""
            self.payments += 1
            self.began.set()
            await asyncio.sleep(60)

        @prism.step
        async def await_payment():
            await self.began.wait()

        async def cancelled_chat(saved, text):
            self.began = asyncio.Event()
            task = asyncio.create_task(chat(saved, text))
            await await_payment()
            task.cancel()
            await asyncio.wait([task])
            raise TimeoutError

        self.pay, chat = pay, self.chat
        self.start()
        with mock.patch.object(self, "chat", cancelled_chat):
            self.say("yes", ANSWER, "FAILED")
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 1)
        self.assertIn("cancelled while it ran", self.tool_results()[0])

    def test_a_call_that_a_skipped_turn_may_have_run_does_not_run_again(self):
        self.start()
        self.runner.crash_at("tool", when="during")
        self.agent.send("yes")
        self.agent.resume(skip_turn=True)
        self.agent.send("status")
        self.say("yes", REFUSAL, "FAILED")
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 1)
        self.assertIn("operator skipped", self.model.requests[-1].body)
        self.say("buy again", CALL)
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 2)

    def test_the_state_lists_a_call_only_while_it_is_pending(self):
        self.start()
        self.agent.send("status")
        self.assertIn("_pending_calls", str(self.agent._agent.stashes))
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 1)
        self.assertNotIn("_pending_calls", str(self.agent._agent.stashes))

    def test_a_new_call_with_the_same_id_runs(self):
        self.start()
        self.say("yes", REFUSAL, "FAILED")
        self.say("buy again", CALL)
        self.say("yes", ANSWER)
        self.assertEqual(self.payments, 2)


class Limits(unittest.TestCase):
    def test_large_results_do_not_displace_a_call(self):
        calls = CarriedCalls([], PendingCalls(None, 0))
        for call in "abcde":
            memo = calls.memo(call, call, "")
            memo.remember(f"{call}/tool", {"state": "COMPLETED", "result": "x" * 1_000_000})
        states = [it["steps"]["/tool"]["state"] for it in calls.after_turn(has_failed=True)]
        self.assertEqual(states, ["FAILED", *["COMPLETED"] * 4])


class LangGraph(Cases, unittest.TestCase):
    confirms = False

    async def chat(self, saved, text):
        model = ChatOpenAI(model="mock", base_url=self.model.url, api_key="unused", max_retries=0)
        middleware = [HumanInTheLoopMiddleware({"pay": True})]
        graph = create_agent(model, [self.pay], middleware=middleware, checkpointer=PrismSaver())
        decision = Command(resume={"decisions": [{"type": "approve" if text == "yes" else "reject"}]})
        await invoke.aio(graph, decision if text in DECISIONS else {"messages": [text]})
        if self.confirms:
            await confirm()

    def test_a_refusal_that_the_program_catches(self):
        self.catches = True
        self.start()
        self.say("yes", REFUSAL)
        self.say("yes", ANSWER)
        self.assertEqual(self.actor.paid, ["book"])
        self.assertEqual(self.payments, 1)

    def test_the_change_of_a_skipped_turn_is_applied_again(self):
        self.start()
        self.model.load([ANSWER])
        self.runner.crash_at("confirm", when="during")
        self.confirms = True
        self.agent.send("yes")
        self.agent.resume(skip_turn=True)
        self.confirms = False
        self.say("yes", ANSWER)
        self.assertEqual((self.payments, self.actor.paid), (1, ["book"]))

    def test_a_tool_that_is_the_programs_step(self):
        @prism.step
        def pay(item: str) -> str:
            """Pay for an item."""
            self.payments += 1
            return f"receipt-{self.payments}"

        self.pay = pay
        self.check_runs_once("receipt-1")


class PydanticAI(Cases, unittest.TestCase):
    async def chat(self, saved, text):
        agent = pydantic_ai.Agent(
            OpenAIChatModel("mock", provider=OpenAIProvider(base_url=self.model.url, api_key="unused")),
            name="chat",
            tools=[pydantic_ai.Tool(self.pay, requires_approval=True)],
            output_type=[str, pydantic_ai.DeferredToolRequests],
            capabilities=[PrismDurability()],
        )
        if text not in DECISIONS:
            return (await agent.run(text)).all_messages_json().decode()
        history = pydantic_ai.ModelMessagesTypeAdapter.validate_json(saved)
        results = pydantic_ai.DeferredToolResults(approvals={"call_1_0": text == "yes"})
        await agent.run(message_history=history, deferred_tool_results=results)


class OpenAIAgents(Cases, unittest.TestCase):
    async def chat(self, saved, text):
        client = openai.AsyncOpenAI(base_url=self.model.url, api_key="unused")
        tool = agents.function_tool(
            self.pay, needs_approval=True, failure_error_function=lambda _, it: str(it)
        )
        agent = agents.Agent("chat", model=agents.OpenAIChatCompletionsModel("mock", client), tools=[tool])
        if text not in DECISIONS:
            return (await agents.Runner.run(agent, text)).to_state().to_string()
        state = await agents.RunState.from_string(agent, saved)
        (state.approve if text == "yes" else state.reject)(state.get_interruptions()[0])
        await agents.Runner.run(agent, state)
