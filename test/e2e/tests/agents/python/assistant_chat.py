"""The conversation with Pydantic AI."""

import prism
from conversation import STYLE, act, converse, is_down
from prism.pydantic_ai import PrismDurability
from pydantic_ai import Agent, ModelHTTPError, capture_run_messages
from pydantic_ai.messages import ModelMessage, ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel


async def model(messages, info):
    parts = [part for message in messages for part in message.parts]
    kinds = [part.part_kind for part in parts]
    assert kinds.count("tool-call") == kinds.count("tool-return")
    if kinds[-1] == "tool-return":
        return ModelResponse([TextPart(parts[-1].content.partition(":")[0])])
    text = parts[-1].content.split()[1]
    if is_down(text):
        raise ModelHTTPError(503, "stand-in")
    if text == "styles":
        prompts = [part.content for part in parts if part.part_kind == "user-prompt"]
        return ModelResponse([TextPart(f"{prompts[0]}/{prompts[-1]}/{info.instructions}")])
    return ModelResponse([ToolCallPart("act", {"text": text})])


durability = PrismDurability(model_policy={"backoff": {"initial": "5ms"}})
assistant = Agent(FunctionModel(model), name="chat", instructions=STYLE, tools=[act], capabilities=[durability])
history = []


async def turn(prompt):
    with capture_run_messages() as messages:
        try:
            timeout = 2 if "deadline" in prompt else None
            return (await assistant.run(prompt, message_history=history, timeout=timeout)).output
        finally:
            history[:] = messages


@prism.agent
async def main():
    answers = await converse(turn)
    with prism.fiber("history", [], hint=list[ModelMessage]) as saved:
        await saved.stash.aio(history)
        assert saved.state == history
    return answers


main.run()
