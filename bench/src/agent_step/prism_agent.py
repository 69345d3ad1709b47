"""Prism's side of the benchmark: an agent that runs empty steps and reports when it woke."""

import time

STARTED = time.time_ns()

import prism  # noqa: E402  (the import is timed)


@prism.step
def empty() -> None:
    pass


def run_steps(steps: int) -> list[int]:
    times = [time.time_ns()]
    for _ in range(steps):
        empty()
        times.append(time.time_ns())
    return times


@prism.agent
def main() -> None:
    while True:
        message = prism.receive()
        if message.subject == "run_steps":
            prism.reply(message, run_steps(message.body))
        else:
            prism.reply(message, {"process": STARTED, "delivered": time.time_ns()})
            return


main.run()
