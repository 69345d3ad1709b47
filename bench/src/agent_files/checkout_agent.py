"""An agent that times its steps beside a checkout."""

import os
import time

import prism

FILES_PER_DIRECTORY = 20


@prism.step
def check_out(root: str, files: int) -> None:
    os.makedirs(f"{root}/repo")
    for number in range(files):
        # Directories count towards the limit of 20,000 entries, so a large checkout has larger ones.
        directory = f"{root}/repo/{number // max(FILES_PER_DIRECTORY, files // 100)}"
        os.makedirs(directory, exist_ok=True)
        with open(f"{directory}/{number}.py", "w") as file:
            file.write("pass\n")


@prism.step
def no_change(root: str) -> None:
    pass


@prism.step
def one_file(root: str) -> None:
    with open(f"{root}/repo/notes", "w") as file:
        file.write(str(time.time_ns()))


def time_steps(kind: str, root: str, steps: int) -> list[int]:
    """Returns the nanoseconds of each step."""
    step, times = {"no_change": no_change, "one_file": one_file}[kind], []
    for _ in range(steps):
        began = time.perf_counter_ns()
        step(root)
        times.append(time.perf_counter_ns() - began)
    return times


@prism.agent
def main() -> None:
    while True:
        message = prism.receive()
        if message.subject == "check_out":
            check_out(**message.body)
            prism.reply(message, None)
        else:
            prism.reply(message, time_steps(**message.body))


main.run()
