"""Prism's side of the benchmark: an agent that runs steps and reports when it woke."""

import os
import time

STARTED = time.time_ns()

import functools  # noqa: E402
from typing import TYPE_CHECKING  # noqa: E402

import prism  # noqa: E402  (the import is timed)

if TYPE_CHECKING:
    import sqlite3

RANDOM_TEXT = os.urandom(4096).hex()


def unique_text(size: int) -> str:
    """Return a new text, without the time that so many random bytes would add to the step."""
    return f"{time.time_ns():016x}{RANDOM_TEXT[16:size]}"


@prism.step
def parking() -> None:
    pass


@prism.step(on_crash="retry")
def empty() -> None:
    pass


@prism.step(on_crash="retry")
def result_2_kib() -> str:
    return unique_text(2048)


@prism.step(on_crash="retry")
def result_8_kib() -> str:
    return unique_text(8192)


@functools.cache
def database() -> "sqlite3.Connection":
    import sqlite3  # Imported late, so that it does not count towards the time to wake.

    connection = sqlite3.connect(os.environ["PRISM_AGENT_DB"], isolation_level=None)
    connection.execute("create table if not exists rows(time)")
    return connection


@prism.step(on_crash="retry")
def sqlite_row() -> None:
    database().execute("insert into rows values (?)", [time.time_ns()])


def run_steps(kind: str, steps: int) -> list[int]:
    step = globals()[kind]
    times = [time.time_ns()]
    for _ in range(steps):
        step()
        times.append(time.time_ns())
    return times


@prism.agent
def main() -> None:
    while True:
        message = prism.receive()
        if message.subject == "run_steps":
            prism.reply(message, run_steps(**message.body))
        else:
            prism.reply(message, {"process": STARTED, "delivered": time.time_ns()})
            return


main.run()
