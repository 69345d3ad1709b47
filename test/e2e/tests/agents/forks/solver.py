"""An actor that tries three answers in parallel forks, and continues from the best."""

import os
import time
from pathlib import Path

import prism

ANSWERS = (3, 9, 5)
NOTES = Path("/agent/notes")
OUTSIDE = Path("/outside")


@prism.step
def note(text: str) -> None:
    with NOTES.open("a") as notes:
        print(text, file=notes)


@prism.step
def read_notes() -> str:
    return " ".join(NOTES.read_text().split())


@prism.step
def try_answer(answer: int) -> None:
    """Return only once all forks are in this step."""
    with (OUTSIDE / "effects").open("a") as effects:
        print(answer, file=effects)
    prism.report_usage(cost=1)
    for _ in range(600):
        if len((OUTSIDE / "effects").read_text().split()) >= len(ANSWERS):
            return
        time.sleep(0.1)
    raise prism.PermanentError("the forks did not run in parallel")


class Solver(prism.Actor):
    answer: int = 0

    @prism.method
    def attempt(self, answer: int) -> int:
        try_answer(answer)
        note(f"tried-{answer}")
        self.answer = answer
        return answer

    @prism.method
    def solve(self) -> int:
        note("prepared")
        forks = [self.at(prism.fork(f"try-{answer}")) for answer in ANSWERS]
        calls = [fork.attempt.start(answer) for fork, answer in zip(forks, ANSWERS)]
        scores = [call.result() for call in calls]
        if os.environ.get("CRASHES") and not (OUTSIDE / "crashed").exists():
            (OUTSIDE / "crashed").touch()
            os._exit(1)
        NOTES.touch()  # A new modification time is no change.
        prism.adopt(forks[scores.index(max(scores))])
        return max(scores)

    @prism.method
    def meddle(self) -> str:
        """Write outside a step, before and after `adopt`."""
        fork = self.at(prism.fork("idle"))
        fork.report()
        NOTES.write_text("early")
        try:
            prism.adopt(fork)
        except prism.AdoptionConflict:
            fork = self.at(prism.fork("later"))
            fork.report()
            prism.adopt(fork)
            NOTES.write_text("late")
        return "adopted"

    @prism.method
    def report(self) -> str:
        return f"{self.answer} {read_notes()}"


Solver.serve()
