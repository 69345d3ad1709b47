"""Tests that the adapters pass on a model's tokens as they arrive."""

# needs: frameworks

import asyncio
import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

from langchain_core.callbacks import BaseCallbackHandler
from langchain_core.exceptions import ModelAPIError
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, AIMessageChunk
from langchain_core.outputs import ChatGeneration, ChatGenerationChunk, ChatResult
from langgraph.graph import START, StateGraph
from pydantic_ai import Agent, capture_run_messages
from pydantic_ai.messages import PartDeltaEvent, PartStartEvent
from pydantic_ai.models.function import DeltaToolCall, FunctionModel
from test_runner import Case

import prism
from prism.langgraph import PrismSaver, invoke
from prism.pydantic_ai import PrismDurability

PYDANTIC_STEP, GRAPH_STEP = "model.request_stream", "model.request"


class Script:
    """A model whose calls each stream a list of tokens, one per minute. An exception in it is raised."""

    def __init__(self, *calls):
        self.calls, self.count = calls, 0

    def next_call(self):
        self.count += 1
        return self.calls[self.count - 1]

    async def tokens(self, *_):
        for token in self.next_call():
            if isinstance(token, Exception):
                raise token
            yield token
            await asyncio.sleep(60)


def assistant(script, **options):
    model = FunctionModel(stream_function=script.tokens)
    return Agent(model, name="bot", capabilities=[PrismDurability(**options)])


def collector(seen, echo=False):
    async def handle(_, events):
        async for event in events:
            if isinstance(event, (PartStartEvent, PartDeltaEvent)):
                seen.append(event.part.content if hasattr(event, "part") else event.delta.content_delta)
                if echo:
                    await prism.stream.aio(seen[-1])

    return handle


class StreamCase(Case):
    def converse(self, turn):
        """Start an agent that takes one turn, and returns its answer after a message."""

        async def main():
            answer = await turn()
            await prism.receive.aio()
            return answer

        return self.start(main)

    def replayed(self, agent):
        self.runner.advance("1h")
        agent.replay()
        agent.send(None)
        return agent.result()


class PydanticAi(StreamCase):
    def test_an_event_handler_gets_tokens_live(self):
        script, seen = Script(["a", "b"]), []

        async def turn():
            return (
                await assistant(script, stream=True).run("hi", event_stream_handler=collector(seen))
            ).output

        agent = self.converse(turn)
        self.assertEqual((seen, agent.stream(PYDANTIC_STEP)), (["a"], "a"))
        self.assertEqual((self.replayed(agent), seen, script.count), ("ab", ["a", "b", "ab"], 1))

    def test_run_stream_is_live_and_a_retry_resets_its_output(self):
        script, seen = Script(["x", OSError()], ["a", "b"]), []

        async def turn():
            async with assistant(script, stream=True).run_stream("hi") as result:
                async for output in result.stream_output(debounce_by=None):
                    seen.append(output)
                return await result.get_output(), result.all_messages()[-1].text

        agent = self.converse(turn)
        self.assertEqual((seen[-1], agent.stream(PYDANTIC_STEP)), ("x", "x"))
        self.runner.advance(61)
        self.assertEqual((seen[-1], agent.stream(PYDANTIC_STEP)), ("a", "a"))
        self.assertEqual((self.replayed(agent), script.count), (["ab", "ab"], 2))

    def test_live_events_and_a_replay_give_the_same_run(self):
        script = Script([{0: DeltaToolCall("look", "{}", tool_call_id="c")}], ["a", "b"])
        bot, seen, runs = assistant(script, stream=True), [], []
        bot.tool_plain(name="look")(lambda: "seen")

        async def turn():
            async with bot.run_stream_events("hi") as events:
                async for event in events:
                    seen.append(event)
            responses = [message for message in event.result.all_messages() if message.kind == "response"]
            runs.append(
                ([(it.parts, it.usage, it.model_name, it.state) for it in responses], event.result.usage)
            )

        agent = self.converse(turn)
        self.runner.advance(60)
        self.assertIn("a", [event.part.content for event in seen[-2:] if isinstance(event, PartStartEvent)])
        self.replayed(agent)
        self.assertEqual((runs[0], script.count), (runs[1], 2))

    def test_a_retry_that_calls_a_tool_instead_restarts_the_program(self):
        script = Script(["x", OSError()], [{0: DeltaToolCall("look", "{}", tool_call_id="c")}], ["a"])
        bot = assistant(script, stream=True)
        bot.tool_plain(name="look")(lambda: "seen")

        async def main():
            async with bot.run_stream("hi") as result:
                return await result.get_output()

        agent = self.start(main)
        self.assertEqual((agent.result(), agent.runs, script.count), ("a", 2, 3))

    def test_a_stopped_stream_replays_with_the_same_history(self):
        self.assert_stop_replays(lambda result: result.get_output())

    def test_a_stop_while_the_reader_is_busy_replays_with_the_same_history(self):
        async def read(result):
            async for _ in result.stream_text():
                await asyncio.Event().wait()

        self.assert_stop_replays(read)

    def assert_stop_replays(self, read):
        script, histories = Script(["a", "b"]), []

        async def speak():
            async with assistant(script, stream=True).run_stream("hi") as result:
                await read(result)

        async def turn():
            with capture_run_messages() as messages:
                task = asyncio.create_task(speak())
                await prism.receive.aio("stop")
                task.cancel()
                await asyncio.wait([task])
            histories.append([[part.part_kind for part in message.parts] for message in messages])

        agent = self.converse(turn)
        self.runner.advance(1)
        agent.send(None, subject="stop")
        self.replayed(agent)
        self.assertEqual((histories[0], script.count), (histories[1], 1))

    def test_by_default_only_the_steps_stream_is_live(self):
        script, seen = Script(["a", "b"]), []
        agent = self.converse(lambda: assistant(script).run("hi", event_stream_handler=collector(seen)))
        self.assertEqual((seen, agent.stream(PYDANTIC_STEP)), ([], "a"))

    def test_a_handler_that_streams_by_itself_is_not_doubled(self):
        bot = assistant(Script(["a", "a", "b"]), event_stream_handler=collector([], echo=True))
        agent = self.converse(lambda: bot.run("hi"))
        self.runner.advance("1h")
        self.assertEqual(agent.stream(PYDANTIC_STEP), "aab")

    def test_a_plain_run_streams_from_an_openai_server_and_replays_without_the_option(self):
        from pydantic_ai.models.openai import OpenAIChatModel
        from pydantic_ai.providers.openai import OpenAIProvider

        class Completions(BaseHTTPRequestHandler):
            def do_POST(self):
                requests.append(json.loads(self.rfile.read(int(self.headers["Content-Length"])))["stream"])
                self.send_response(200)
                self.send_header("Content-Type", "text/event-stream")
                self.end_headers()
                for text, end in ("a", None), ("b", "stop"):
                    choice = {"index": 0, "delta": {"content": text}, "finish_reason": end}
                    chunk = {"id": "1", "created": 1, "model": "m", "choices": [choice]}
                    self.wfile.write(f"data: {json.dumps(chunk)}\n\n".encode())

        requests, server = [], HTTPServer(("127.0.0.1", 0), Completions)
        self.addCleanup(server.server_close)
        threading.Thread(target=server.handle_request, daemon=True).start()
        provider = OpenAIProvider(base_url=f"http://127.0.0.1:{server.server_port}", api_key="none")
        streams = iter([True, False])

        async def turn():
            durability = PrismDurability(stream=next(streams))
            bot = Agent(OpenAIChatModel("m", provider=provider), name="bot", capabilities=[durability])
            return (await bot.run("hi")).output

        agent = self.converse(turn)
        self.assertEqual(
            (agent.stream("model.request"), self.replayed(agent), requests), ("ab", "ab", [True])
        )


class ScriptedModel(BaseChatModel):
    script: object
    _llm_type = "scripted"

    def _generate(self, *_, **__):
        return ChatResult(generations=[ChatGeneration(message=AIMessage("".join(self.script.next_call())))])

    def _stream(self, *_, **__):
        for token in self.script.next_call():
            yield ChatGenerationChunk(message=AIMessageChunk(token))

    async def _astream(self, *_, **__):
        async for token in self.script.tokens():
            yield ChatGenerationChunk(message=AIMessageChunk(token))


def graph_of(node):
    return StateGraph(str).add_node("talk", node).add_edge(START, "talk").compile(checkpointer=PrismSaver())


class LangGraph(StreamCase):
    def talk(self, script, config=None, stream=True):
        async def node(text):
            return (await ScriptedModel(script=script).ainvoke(text)).content

        return self.converse(lambda: invoke.aio(graph_of(node), "hi", config, stream=stream))

    def carriers(self, agent):
        return [(step.state, step.attempt) for step in agent.steps if step.label == GRAPH_STEP]

    def test_tokens_reach_a_stream_and_callbacks_live(self):
        class Collect(BaseCallbackHandler):
            def on_llm_new_token(self, token, **_):
                seen.append(token)

        script, seen = Script(["a", "b"]), []
        agent = self.talk(script, {"callbacks": [Collect()]})
        self.assertEqual((seen, agent.stream(GRAPH_STEP)), (["a"], "a"))
        self.assertEqual((self.replayed(agent), agent.stream(GRAPH_STEP), script.count), ("ab", "ab", 1))

    def test_a_retry_or_crash_resets_the_text(self):
        agent = self.talk(Script(["x", ModelAPIError("down")], ["y", "z"], ["a"]))
        self.runner.advance(61)
        self.assertEqual(agent.stream(GRAPH_STEP), "y")
        agent.replay()
        self.assertEqual((self.replayed(agent), agent.stream(GRAPH_STEP)), ("a", "a"))
        self.assertEqual(self.carriers(agent), [("COMPLETED", 3)])

    def test_a_stopped_graph_leaves_no_step_open(self):
        async def node(text):
            return (await ScriptedModel(script=Script(["a", "b"])).ainvoke(text)).content

        async def turn():
            task = asyncio.create_task(invoke.aio(graph_of(node), "hi", stream=True))
            await prism.receive.aio("stop")
            task.cancel()

        agent = self.converse(turn)
        agent.send(None, subject="stop")
        self.assertEqual(self.carriers(agent), [("CANCELLED", 1)])
        self.replayed(agent)

    def test_by_default_no_model_is_made_to_stream(self):
        agent = self.talk(Script(["a", "b"]), stream=False)
        self.assertEqual(self.replayed(agent), "ab")
        self.assertRaises(prism.UsageError, agent.stream, GRAPH_STEP)

    def test_a_call_in_a_step_uses_that_step_and_is_not_doubled(self):
        @prism.step
        def ask(echo):
            for chunk in ScriptedModel(script=Script(["a", "a", "b"])).stream("hi"):
                if echo:
                    prism.stream(chunk.content)
            return ""

        for echo in (False, True):
            agent = self.start(lambda e=echo: invoke(graph_of(lambda _: ask(e)), "hi"), name=f"echo-{echo}")
            self.assertEqual((agent.stream("ask"), self.carriers(agent)), ("aab", []))
