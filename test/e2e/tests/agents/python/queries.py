"""An actor whose read-only method answers while a turn waits for a step or an approval."""

import time

import prism
from outside_world import effect, is_released


@prism.step(on_crash="retry")
def draft(text: str) -> str:
    while not is_released("draft"):
        time.sleep(0.02)
    return effect(text)


class Chat(prism.Actor):
    def __init__(self):
        self.turns = []

    @prism.method
    async def say(self, text: str) -> None:
        self.turns.append(text)
        self.turns.append(draft("drafted"))
        self.turns.append((await prism.approval.aio("Send?")).outcome)

    @prism.method(read_only=True)
    def history(self) -> str:
        return " ".join(self.turns)


Chat.serve()
