"""The two programs that play each case: an actor, and a loop that replays all its turns."""

from __future__ import annotations

import functools
from typing import Any

import prism
from driver import Chat, Driver, Setup, Tool

Json = dict[str, Any]


class World:
    """Everything outside the agent, which a crash does not undo."""

    def __init__(self, driver: Driver, case: Json, url: str) -> None:
        self.driver, self.case, self.url = driver, case, url
        self.effects: list[str] = []
        # The outcomes that the program has seen for each message, in first runs and in replays.
        self.seen: dict[str, list[Json]] = {}
        self._calls: dict[str, int] = {}

    def chat(self, version: Json) -> Chat:
        """Build the framework's agent."""
        tools = [
            Tool(name, functools.partial(self._call, name), tool.get("policy", {}))
            for name, tool in self.case.get("tools", {}).items()
        ]
        instructions = version.get("instructions", "Be brief.")
        return self.driver.chat(Setup(self.url, instructions, tools, self.case.get("delegate", False)))

    async def _call(self, name: str, item: str) -> str:
        self.effects.append(f"{name} {item}")
        outcomes, count = self.case["tools"][name]["outcomes"], self._calls.get(name, 0)
        self._calls[name] = count + 1
        outcome = outcomes[min(count, len(outcomes) - 1)]
        if "error" in outcome:
            raise TimeoutError(outcome["error"])
        return str(outcome["result"])

    async def turn(self, chat: Chat, version: Json, history: Any, text: str) -> Any:
        """Answer a message, and return the new history."""
        if version.get("added_step"):
            await notify(self, text)
        seen = self.seen.setdefault(text, [])
        try:
            reply = await chat(history, version.get("prefix", "") + text)
        except Exception as error:
            status = error.status_code if isinstance(error, self.driver.provider_error) else None
            seen.append({"error": type(error).__name__, "message": str(error), "status": status})
            await deliver(text)
            raise
        seen.append({"reply": reply.text, "tokens": reply.tokens})
        await deliver(text)
        return reply.history


@prism.step(ignore=["world"])
async def notify(world: World, text: str) -> None:
    world.effects.append(f"notify {text}")


@prism.step
async def deliver(text: str) -> None:
    """The player kills the process after this step, so that each turn is replayed."""


def actor(world: World, version: Json) -> Any:
    """Return a program in which each message is a turn."""

    class Conversation(prism.Actor):
        def __init__(self) -> None:
            self.history: Any = []
            self._chat = world.chat(version)

        @prism.on_message
        async def answer(self, text: str) -> None:
            self.history = await world.turn(self._chat, version, self.history, text)

    Conversation.__annotations__ = {"history": world.driver.history_hint}
    return Conversation


def loop(world: World, version: Json) -> Any:
    """Return a program that keeps its history in a variable."""

    @prism.agent
    async def conversation() -> None:
        chat, history = world.chat(version), []
        while True:
            text = (await prism.receive.aio()).body
            try:
                history = await world.turn(chat, version, history, text)
            except world.driver.provider_error:
                continue

    return conversation
