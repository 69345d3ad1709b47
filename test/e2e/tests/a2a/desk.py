"""An ordinary chat agent. A message's first word selects what it does, and the second names the effect."""

import time
from pathlib import Path

import prism

OUTSIDE = Path("/outside")


@prism.step
def effect(name: str) -> None:
    with (OUTSIDE / "effects").open("a") as effects:
        print(name, file=effects)


@prism.step(on_crash="retry")
def compose(name: str) -> str:
    prism.stream("one ")
    for _ in range(3000):
        if (OUTSIDE / f"{name}.released").exists():
            break
        time.sleep(0.1)
    prism.stream("two")
    return "one two"


class Desk(prism.Actor):
    count: int = 0

    @prism.on_message
    def chat(self, text: str) -> str:
        self.count += 1
        verb, _, name = text.partition(" ")
        if verb == "fail":
            raise ValueError("we have no unicorns")
        if verb == "slow":
            effect(name)
            return compose(name)
        if verb == "refund":
            answer = prism.approval("Refund 7?", {"amount": 7})
            if not answer:
                return f"denied: {answer.comment}"
            effect(name)
            return "refunded"
        return f"{text} #{self.count}"

    @prism.method
    def add(self, left: int, right: int) -> dict[str, int]:
        """Add two numbers."""
        return {"sum": left + right}


Desk.serve()
