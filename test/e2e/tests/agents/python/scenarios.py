"""Small agents for cases.sh. The argument selects one."""

import asyncio
import sys

import prism
from outside_world import effect, is_released, kill_once

record = prism.step(effect)


class Counter(prism.Actor):
    amounts: tuple[int, ...] = ()

    @prism.method
    async def add(self, amount: int) -> int:
        self.amounts += (amount,)
        return sum(self.amounts)


@prism.step
async def hold():
    effect("held")
    while not is_released("step"):
        await asyncio.sleep(0.05)


@prism.agent
async def patient():
    await hold()
    await asyncio.to_thread(record, "after")


@prism.step(ignore=["entered"])
async def hang(entered):
    entered.set()
    await asyncio.Event().wait()


@prism.agent
async def booking():
    record("booked")
    try:
        if not prism.info().cancelled:
            # The step of a cancelled task must not keep the agent from suspending.
            entered = asyncio.Event()
            task = asyncio.create_task(hang(entered))
            await entered.wait()
            task.cancel()
        await asyncio.gather(prism.sleep.aio("30d"), prism.receive.aio())
    finally:
        with prism.cleanup():
            record("released")


@prism.step(max_attempts=2, retry_on=(OSError,))
def require(point):
    if not is_released(effect(point)):
        raise OSError if point == "transient" else ValueError


@prism.agent
def fragile():
    require("transient")
    require("permanent")


@prism.agent
async def remote():
    with prism.fiber("count", 0) as count:
        for number in range(count.state, 4):
            record(number)
            if number == 2:
                kill_once("loop")
            await count.stash.aio(number + 1)
    return (await prism.receive.aio()).body


name = sys.argv[1]
if name == "counter":
    Counter.serve()
else:
    globals()[name].run("remote" if name == "remote" else None)
