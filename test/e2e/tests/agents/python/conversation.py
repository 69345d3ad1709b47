"""A conversation with a stop button and a timeout. Each message names the behaviour of its turn."""

import asyncio

import prism
from outside_world import OUTSIDE, effect

STYLE = "brief"
failures = []


def is_down(text):
    """Fail the six attempts that the default backoff makes in 25 seconds."""
    failures.append(text)
    return text == "outage" and failures.count(text) <= 6


async def act(text):
    if text == "missing":
        (OUTSIDE / "notes.txt").read_text()
    if text in ("stopped", "late", "deadline"):
        (OUTSIDE / f"{text}.held").touch()
        await asyncio.Event().wait()
    return effect(text)


@prism.step
async def deliver(answer: str) -> str:
    return answer


async def converse(turn):
    answers = []
    while (text := (await prism.receive.aio("chat")).body) != "bye":
        limit = 2 if text == "late" else 3600
        work = asyncio.create_task(asyncio.wait_for(turn(f"{STYLE} {text}"), limit))
        stop = asyncio.create_task(prism.receive.aio("stop"))
        await asyncio.wait([work, stop], return_when=asyncio.FIRST_COMPLETED)
        work.cancel()
        stop.cancel()
        answer, _ = await asyncio.gather(work, stop, return_exceptions=True)
        print(text, repr(answer))
        answers.append(await deliver(answer if isinstance(answer, str) else type(answer).__name__))
    return answers
