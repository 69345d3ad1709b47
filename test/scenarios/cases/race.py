import asyncio

import prism
from outside import effect


@prism.step
async def note(winner: str) -> str:
    effect("note")
    return winner


@prism.agent
async def races() -> list:
    winners = []
    for seconds in (0.05, 3600, 3600):
        try:
            winner = (await asyncio.wait_for(prism.receive.aio(), seconds)).body
        except asyncio.TimeoutError:
            winner = "timeout"
        winners.append(await note(winner))
    return winners


main = races
