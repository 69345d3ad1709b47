"""A stream that ends early or reports an outage is retried, in every framework."""

# needs: frameworks

from contextlib import asynccontextmanager

import agents
from graphs import single
from langchain_openai import ChatOpenAI
from openai_agents_case import AdapterCase, text
from pydantic_ai import Agent
from pydantic_ai.models.openai import OpenAIChatModel, OpenAIResponsesModel
from pydantic_ai.models.test import TestModel
from pydantic_ai.providers.openai import OpenAIProvider

from prism.langgraph import invoke
from prism.pydantic_ai import PrismDurability


class Endings:
    def test_a_stream_that_ends_early_is_retried(self):
        self.assertEqual(self.replayed(self.ask, {"text": "Ha", "ends": "early"}, text()), "Done.")


class ChatEndings(Endings):
    def test_a_finish_reason_is_enough(self):
        self.assertEqual(self.replayed(self.ask, {**text(), "ends": "unmarked"}), "Done.")

    def test_the_end_marker_is_enough(self):
        self.assertEqual(self.replayed(self.ask, {**text(), "ends": "bare"}), "Done.")


class PydanticResponses(Endings, AdapterCase):
    kind = OpenAIResponsesModel

    async def ask(self, model=None):
        model = model or self.kind("mock", provider=OpenAIProvider(self.server.url, "unused"))
        chat = Agent(model, name="chat", capabilities=[PrismDurability(stream=True)])
        return (await chat.run("hello")).output

    def test_any_model_can_report_an_incomplete_response(self):
        states = ["incomplete", "complete"]

        class Model(TestModel):
            @asynccontextmanager
            async def request_stream(self, *args):
                self.custom_output_text = state = states.pop(0)
                async with super().request_stream(*args) as stream:
                    stream.state = state
                    yield stream

        self.assertEqual(self.replayed(lambda: self.ask(Model())), "complete")


class PydanticChat(ChatEndings, AdapterCase):
    kind, ask = OpenAIChatModel, PydanticResponses.ask


class LangGraphChat(ChatEndings, AdapterCase):
    async def ask(self):
        model = ChatOpenAI(model="mock", base_url=self.server.url, api_key="unused", max_retries=0)
        graph = single(lambda state: {"messages": [model.invoke(state["messages"])]})
        return (await invoke.aio(graph, {"messages": ["hello"]}, stream=True))["messages"][-1].text


class OpenAIAgentsResponses(Endings, AdapterCase):
    kind = agents.OpenAIResponsesModel

    async def ask(self):
        result = agents.Runner.run_streamed(agents.Agent("chat", model=self.model(self.kind)), "hello")
        async for _ in result.stream_events():
            pass
        return result.final_output

    def test_a_server_error_is_retried(self):
        self.assertEqual(self.replayed(self.ask, {"text": "Ha", "fails": "server_error"}, text()), "Done.")

    def test_a_refusal_is_raised(self):
        error = self.replayed(self.ask, {"text": "Ha", "fails": "invalid_prompt"}, text())
        self.assertIsInstance(error, agents.ModelBehaviorError)


class OpenAIAgentsChat(ChatEndings, AdapterCase):
    kind, ask = agents.OpenAIChatCompletionsModel, OpenAIAgentsResponses.ask
