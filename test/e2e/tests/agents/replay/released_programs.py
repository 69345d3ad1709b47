"""The programs of released.sh that need no framework. The agent's name selects one."""

import asyncio
import os
from contextlib import suppress
from dataclasses import dataclass
from datetime import date
from decimal import Decimal
from typing import Optional, Union

import prism
from released_world import AGENT, effect, mail, replay_again, upgrade


@dataclass
class Keep:
    path: str


@dataclass
class Delete:
    path: str


def steps():
    @prism.step
    def repeated() -> str:
        return effect(prism.current_step().name)

    @prism.step(name="fixed", writes=True)
    def outer(size: int) -> str:
        (prism.directory() / "note").write_text(mail("nested"))
        return "x" * size

    @prism.step
    def refuse() -> None:
        raise prism.PermanentError(effect("refused"))

    seen = [repeated(), repeated(), len(outer(5000)), prism.command(["echo", "hello"]).stdout]
    seen.append(mail("typed", [date(2020, 1, 2), Decimal("1.50"), b"\xff", {2, 1}, (1.0, None), Keep("é")]))
    try:
        refuse()
    except prism.StepFailed as error:
        seen.append(error.message)
    upgrade()
    return [*seen, repeated(), prism.command(["cat", "/agent/note"]).stdout]


def unions():
    @prism.step
    def choose() -> list[Union[Keep, Delete]]:
        return [Keep(effect("chosen")), Delete("b")]

    @prism.step
    def deadline() -> Optional[Union[date, str]]:
        return "2020-01-02"

    # The release returned a union's first member that fits, and later steps depend on that.
    values = [*choose(), deadline()]
    mail("before", [values, repr(values)])
    upgrade()
    return mail("after", values), repr(values)


def fibers():
    with prism.fiber("pages", Keep("")) as pages:
        while len(pages.state.path) < 2:
            mail(f"page-{len(pages.state.path)}")
            pages.stash(Keep(pages.state.path + "x"))
        sent = prism.parallel(mail, ["left", "right"])
        with prism.fiber("inner", 0) as inner:
            if not inner.state:
                mail("inner")
                inner.stash(1)
            upgrade()
            return sent, mail("after", pages.state)


def lost_receive():
    reused, abandoned = prism.receive.start("reused"), prism.receive.start("abandoned")
    mail("before", prism.first(reused, abandoned, prism.sleep.start(0)).name)
    prism.send(AGENT, "early", subject="reused")
    prism.send(AGENT, "swallowed", subject="abandoned")
    upgrade()
    return mail(reused.result().body)


async def cancelled_task():
    @prism.step(max_attempts=100)
    async def hang(label: str) -> None:
        effect(f"unfinished-{label}")
        await asyncio.Event().wait()

    # The release forgot an asyncio timeout when it stopped an idle process.
    listen = prism.receive.options(suspend=False).aio
    for label, slow in [("step", lambda: hang("timeout")), ("receive", lambda: listen("never"))]:
        try:
            await asyncio.wait_for(slow(), 0.2)
        except asyncio.TimeoutError:
            mail(f"{label}-timed-out")
    task = asyncio.create_task(hang("button"))
    await prism.sleep.aio(0.2)
    task.cancel()
    mail("stopped")
    await upgrade(prism.receive.aio)
    return mail("after")


def interrupted():
    @prism.step(max_attempts=1)
    def charge() -> str:
        effect("unfinished-charge")
        os.stat(f"/outside/{AGENT}.repaired")
        return mail("receipt")

    mail("before")
    receipt = charge()
    upgrade()
    return receipt


def edited():
    """An edit under the release left a step in the journal that the program no longer asks for."""
    mail("greeting-2" if "EDITED" in os.environ else "greeting-1")
    prism.receive("edit")
    upgrade()
    return mail("after")


class Counter(prism.Actor):
    total: int = 0
    last: Union[Keep, Delete, None] = None

    @prism.method
    def add(self, amount: int) -> tuple[int, str]:
        previous, self.last = self.last, Keep(mail(f"add-{amount}"))
        self.total += amount
        return self.total, repr(previous)

    @prism.method
    def review(self, choice: Union[Keep, Delete]) -> str:
        return mail(choice.path)


class Desk(prism.Actor):
    served: list[str]

    def __init__(self):
        self.served = []

    @prism.method
    def serve_slowly(self, label: str) -> list[str]:
        self.served.append(mail(f"{label}-begun"))
        prism.send(AGENT, None, subject="begun")
        prism.receive("proceed")
        self.served.append(mail(f"{label}-ended"))
        return self.served

    @prism.method
    def refuse(self, label: str) -> None:
        self.served.append(mail(label))
        raise ValueError("refused")


def actor_mid_call():
    """The actor is stopped inside a call, with a failed call behind it and another call in its mailbox."""
    desk = Desk.spawn("desk")
    with suppress(prism.StepFailed):
        desk.refuse("kept")
    first = desk.serve_slowly.start("first")
    prism.receive("begun")
    queued = desk.refuse.start("queued")
    upgrade()
    prism.send(desk, None, subject="proceed")
    served = first.result()
    try:
        queued.result()
    except prism.StepFailed as error:
        return served, error.message


def actors():
    counter = Counter.spawn("counter")
    seen = [counter.add(1), counter.add(2), counter.review(Delete("reviewed"))]
    upgrade()
    return [*seen, counter.add(4)]


program = globals()[AGENT.removesuffix("-old").replace("-", "_")]


@prism.agent
def blocking():
    return [program(), replay_again()]


@prism.agent
async def concurrent():
    return [await program(), replay_again()]


(concurrent if asyncio.iscoroutinefunction(program) else blocking).run()
