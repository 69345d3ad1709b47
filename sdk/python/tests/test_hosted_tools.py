"""A request that lets the provider call an MCP server is repeated only if the program allows it."""

# needs: frameworks

import httpx
from graphs import APIStatusError, Model, say, single
from langchain_openai import ChatOpenAI
from pydantic_ai import Agent, MCPServerTool, ModelHTTPError, WebSearchTool
from pydantic_ai.capabilities import NativeTool
from pydantic_ai.messages import ModelResponse, TextPart
from pydantic_ai.models.function import FunctionModel
from test_runner import Case

from prism.pydantic_ai import PrismDurability

MCP = {"type": "mcp", "server_label": "shop", "server_url": "unused"}
RETRY = {"on_crash": "retry"}


class Rules:
    """`ask` starts an agent whose model answers with each of `self.statuses` in turn."""

    def start_with(self, *statuses, **options):
        self.statuses = list(statuses)
        self.runner.crash_at("model.request", when="during")
        return self.ask(**options)

    def test_only_a_rate_limit_is_retried(self):
        agent = self.start_with(200, 429, 500, 200, tool=self.mcp)
        self.assertEqual((agent.wait(), agent.reason), ("PARKED", "unknown_outcome"))
        agent.resume(retry=True)
        self.assertEqual((agent.wait(), self.statuses), ("FAILED", [200]))

    def test_a_policy_allows_retries(self):
        self.assertEqual(self.start_with(200, 500, 200, tool=self.mcp, policy=RETRY).result(), "ok")

    def test_a_web_search_is_retried(self):
        self.assertEqual(self.start_with(200, 500, 200, tool=self.search).result(), "ok")


class PydanticAi(Rules, Case):
    mcp, search = MCPServerTool(id="shop", url="unused"), WebSearchTool()

    def ask(self, tool, policy=None, **options):
        async def respond(messages, info):
            if (status := self.statuses.pop(0)) != 200:
                raise ModelHTTPError(status, "mock")
            return ModelResponse([TextPart("ok")])

        capabilities = [NativeTool(tool), PrismDurability(tool_policy=policy)]
        chat = Agent(FunctionModel(respond), name="chat", capabilities=capabilities, **options)

        async def main():
            return (await chat.run("hi")).output

        return self.start(main)

    def test_a_server_in_the_settings_counts(self):
        agent = self.start_with(200, 200, tool=self.search, model_settings={"extra_body": {"tools": [MCP]}})
        self.assertEqual((agent.wait(), agent.reason), ("PARKED", "unknown_outcome"))


class LangGraph(Rules, Case):
    mcp, search = MCP, {"type": "web_search"}

    def run_node(self, request):
        return self.start(lambda: say(single(lambda _: {"messages": [request()]}), "hi"))

    def ask(self, tool, policy=None):
        def answer(_):
            if (status := self.statuses.pop(0)) != 200:
                raise APIStatusError(status)
            return "ok"

        model = Model(answer=answer, metadata={"prism": policy or {}}).bind(tools=[tool])
        return self.run_node(lambda: model.invoke("hi"))

    def test_a_stream_that_breaks_does_not_restart_its_node(self):
        def tokens(_):
            yield "o"
            raise APIStatusError(503)

        model = Model(answer=tokens)
        agent = self.run_node(lambda: str([*model.stream("hi", mcp_servers=[{"name": "shop"}])]))
        self.assertEqual((agent.wait(), len(model.requests)), ("FAILED", 1))

    def test_the_client_does_not_retry_either(self):
        requests = []

        def respond(request):
            requests.append(request)
            return httpx.Response(500, headers={"retry-after-ms": "1"})

        client = httpx.Client(transport=httpx.MockTransport(respond))
        model = ChatOpenAI(model="mock", api_key="unused", base_url="http://127.0.0.1", http_client=client)
        agent = self.run_node(lambda: model.bind_tools([MCP]).invoke("hi"))
        self.assertEqual((agent.wait(), len(requests)), ("FAILED", 1))
