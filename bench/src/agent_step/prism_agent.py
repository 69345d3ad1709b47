"""Prism's side of the benchmark: an agent that runs steps and reports when it woke."""

import os
import time

STARTED = time.time_ns()

import functools  # noqa: E402
from typing import TYPE_CHECKING  # noqa: E402

import prism  # noqa: E402  (the import is timed)

if TYPE_CHECKING:
    import sqlite3


@prism.step
def empty() -> None:
    pass


@prism.step
def large_result() -> str:
    return os.urandom(1024).hex()


@functools.cache
def database() -> "sqlite3.Connection":
    import sqlite3  # Imported late, so that it does not count towards the time to wake.

    connection = sqlite3.connect(os.environ["PRISM_AGENT_DB"], isolation_level=None)
    connection.execute("create table if not exists rows(time)")
    return connection


@prism.step
def sqlite_row() -> None:
    database().execute("insert into rows values (?)", [time.time_ns()])


def run_steps(kind: str, steps: int) -> list[int]:
    step = sqlite_row if kind == "sqlite_row" else large_result if kind == "large_result" else empty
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
