"""What a Pydantic AI program sees of a failed model request or delegate, in a replay too."""

# needs: frameworks

import unittest

from pydantic_ai import Agent, ModelHTTPError, RunContext
from pydantic_ai.exceptions import FallbackExceptionGroup
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.fallback import FallbackModel
from pydantic_ai.models.function import FunctionModel
from pydantic_ai.models.test import TestModel

import prism
from prism.pydantic_ai import PrismDurability
from prism.testing import Runner


def durable(model, name="chat", **options):
    return Agent(model, name=name, capabilities=[PrismDurability()], **options)


def scripted(*statuses):
    """Return a model that fails with each status, and then answers."""
    remaining = list(statuses)

    async def respond(messages, info):
        if remaining:
            raise ModelHTTPError(remaining.pop(0), "mock", {"code": "refused"})
        return ModelResponse([TextPart("answer")])

    return FunctionModel(respond)


class Errors(unittest.TestCase):
    def setUp(self):
        self.runner = self.enterContext(Runner())

    def outcomes(self, chat):
        """Return the result or error of a run, and that of its replay."""
        seen = []

        @prism.agent
        async def main():
            try:
                seen.append(await chat.run("hello"))
            except Exception as error:
                seen.append(error)
            await prism.receive.aio()

        agent = self.runner.start(main)
        self.runner.advance("1h")
        agent.replay()
        self.assertEqual((len(seen), agent.state), (2, "WAITING"))
        return seen

    def test_a_refusal_after_an_outage_keeps_its_fields_and_is_a_step_failure(self):
        for error in self.outcomes(durable(scripted(503, 400))):
            self.assertIsInstance(error, ModelHTTPError)
            self.assertIsInstance(error, prism.StepFailed)
            self.assertEqual((error.status_code, error.body), (400, {"code": "refused"}))

    def test_refusals_of_all_fallback_models_are_raised_as_a_group(self):
        for error in self.outcomes(durable(FallbackModel(scripted(400), scripted(404)))):
            self.assertIsInstance(error, FallbackExceptionGroup)
            self.assertEqual([member.status_code for member in error.exceptions], [400, 404])

    def test_resume_repeats_a_refused_request(self):
        chat = durable(scripted(401))

        @prism.agent
        async def main() -> str:
            return (await chat.run("hello")).output

        agent = self.runner.start(main)
        self.assertEqual(agent.wait(), "FAILED")
        agent.resume()
        self.assertEqual(agent.result(), "answer")

    def test_a_long_outage_parks_an_agent_without_turns_also_in_a_delegate(self):
        expert = durable(scripted(*[503] * 10), "expert")

        async def ask() -> str:
            return (await expert.run("why?")).output

        @prism.agent
        async def main() -> None:
            await durable(TestModel(), tools=[ask]).run("hello")

        agent = self.runner.start(main)
        self.assertEqual((agent.wait(), agent.reason), ("PARKED", "attempts_exhausted"))

    def test_the_delegate_of_a_failed_tool_is_counted(self):
        expert = durable(scripted(), "expert")

        async def ask(ctx: RunContext[None]) -> str:
            await expert.run("why?", usage=ctx.usage)
            raise ValueError("after the delegate")

        first, replayed = self.outcomes(durable(TestModel(), tools=[ask]))
        self.assertEqual(first.usage, replayed.usage)
        self.assertEqual(first.usage.total_tokens, self.runner.agent("main").usage["tokens"])
