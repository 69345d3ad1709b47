"""Models, graphs and actors for the tests of the LangGraph adapter."""

import itertools

from langchain_core.language_models import BaseChatModel
from langchain_core.messages import AIMessage, AIMessageChunk
from langchain_core.outputs import ChatGeneration, ChatGenerationChunk, ChatResult
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition
from pydantic import Field

import prism
from prism.langgraph import PrismSaver, invoke

MAIN = {"configurable": {"thread_id": "main"}}
USAGE = {"input_tokens": 7, "output_tokens": 3, "total_tokens": 10}
_ids = itertools.count()


class APIStatusError(Exception):
    def __init__(self, status_code):
        super().__init__(status_code)
        self.status_code = status_code


class Model(BaseChatModel):
    """`answer` gets the messages. It returns text, or a list of tool names and arguments."""

    answer: object
    requests: list = Field(default_factory=list)
    _llm_type = "scripted"

    def _generate(self, messages, *_, **__):
        self.requests.append([message.content for message in messages])
        answer = self.answer(messages)
        if isinstance(answer, str):
            message = AIMessage(answer, usage_metadata=USAGE)
        else:
            calls = [{"name": name, "args": args, "id": f"call-{next(_ids)}"} for name, args in answer]
            message = AIMessage("", tool_calls=calls, usage_metadata=USAGE)
        return ChatResult(generations=[ChatGeneration(message=message)])

    def _stream(self, messages, *_, **__):
        self.requests.append([message.content for message in messages])
        for token in self.answer(messages):
            yield ChatGenerationChunk(message=AIMessageChunk(token))
        yield ChatGenerationChunk(message=AIMessageChunk("", usage_metadata=USAGE))


def caller(*calls):
    """Return a model that answers a user with these calls, and their results with a list of them."""

    def answer(messages):
        results = [*itertools.takewhile(lambda message: message.type == "tool", messages[::-1])]
        return ",".join(message.content for message in results[::-1]) if results else calls

    return Model(answer=answer)


def single(node, state=MessagesState, **options):
    builder = StateGraph(state).add_node("node", node).add_edge(START, "node")
    return builder.compile(**{"checkpointer": PrismSaver(), **options})


def assistant(model, *tools, state=MessagesState, **options):
    builder = StateGraph(state).add_node("tools", ToolNode(tools, **options))
    builder.add_node("model", lambda values: {"messages": [model.invoke(values["messages"])]})
    builder.add_edge(START, "model").add_edge("tools", "model")
    return builder.add_conditional_edges("model", tools_condition).compile(checkpointer=PrismSaver())


def say(graph, text, config=None):
    return invoke(graph, {"messages": [text]}, config)["messages"][-1].content


def texts(graph, config=MAIN):
    return [message.content for message in graph.get_state(config).values.get("messages", [])]


def actor(handle):
    """Return an actor that passes each message to a function. Its method `run` is no message turn."""

    class Chat(prism.Actor):
        @prism.on_message
        def chat(self, body):
            return handle(body)

        @prism.method
        def run(self, body):
            return handle(body)

    return Chat
