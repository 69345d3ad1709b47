"""Changes one watched file in each step, crashes, and returns the files that the next run lacks."""

import os
import signal

import prism
from slot_files import MAPPED, SLOT_BYTES, SLOTS, WRITERS, map_file

ROOTS = ["/agent", "/work"]
ran: list[str] = []


@prism.step
def check_out(root: str) -> None:
    os.mkdir(f"{root}/repo")
    for number in range(SLOTS):
        with open(f"{root}/repo/{number}", "wb") as file:
            file.truncate(SLOT_BYTES)
    MAPPED[f"{root}/repo/0"] = map_file(f"{root}/repo/0")


@prism.step
def write(path: str, way: int) -> None:
    WRITERS[way](path, path)
    ran.append(path)


def read(path: str) -> str:
    with open(path) as file:
        return file.read().rstrip("\0")


@prism.agent
def main() -> list[str]:
    paths = {f"{root}/repo/{way}": way for root in ROOTS for way in range(len(WRITERS))}
    for root in ROOTS:
        check_out(root)
    for path, way in paths.items():
        write(path, way)
    if ran:
        os.kill(os.getpid(), signal.SIGKILL)
    return [path for path in paths if read(path) != path]


main.run()
