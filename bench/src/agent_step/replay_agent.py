"""An agent that runs steps once, and answers a call with the time that its process took to replay them."""

import os
import sys
import time

import prism

PROCESS = os.urandom(8).hex()


@prism.step
def recording_process() -> str:
    return PROCESS


@prism.step
def square(number: int) -> int:
    return number * number


@prism.agent
def main() -> None:
    began = time.monotonic_ns()
    total = sum(square(number) for number in range(int(sys.argv[1])))
    replay = {"ns": time.monotonic_ns() - began, "total": total, "replayed": recording_process() != PROCESS}
    prism.reply(prism.receive(), replay)


main.run()
