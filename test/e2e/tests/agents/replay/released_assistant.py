"""A Pydantic AI conversation that is upgraded inside a tool call of its second turn."""

from datetime import timedelta

import prism
from prism.pydantic_ai import PrismDurability
from pydantic import BaseModel, Field
from pydantic_ai import Agent
from pydantic_ai.messages import ModelResponse, TextPart, ToolCallPart
from pydantic_ai.models.function import FunctionModel
from released_world import effect, mail, replay_again, upgrade


class Order(BaseModel):
    item: str = Field(alias="itemName")
    within: timedelta


@prism.step
def order() -> Order:
    return Order(itemName=effect("book"), within=timedelta(days=2))


async def answer(messages, info):
    label, turn = effect(f"model-{len(messages)}"), len(messages) // 4 + 1
    if len(messages) % 4 == 3:
        return ModelResponse([TextPart(label)])
    return ModelResponse(
        [ToolCallPart(tool, {"turn": turn}, f"{tool}-{turn}") for tool in ("charge", "confirm")]
    )


shop = Agent(FunctionModel(answer), name="shop", instructions="Be brief.", capabilities=[PrismDurability()])


@shop.tool_plain
def charge(turn: int) -> str:
    return effect(f"charge-{turn}")


@shop.tool_plain(metadata={"prism": False})
async def confirm(turn: int) -> str:
    if turn == 2:
        await upgrade(prism.receive.aio)
    return mail(f"confirm-{turn}")


@prism.agent
async def main():
    history, outputs = [], [mail("ordered", order())]
    for turn in (1, 2, 3):
        run = await shop.run(f"Turn {turn}", message_history=history)
        history = run.all_messages()
        outputs.append(run.output)
    replay_again()
    return outputs


main.run()
