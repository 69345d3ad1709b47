"""An actor whose turns change its state, its files and the outside world."""

import os
from pathlib import Path

import prism

VERSION = os.environ.get("VERSION", "1")


@prism.step
def effect(text: str) -> None:
    with open("/outside/effects", "a") as effects:
        print(text, file=effects)


@prism.step
def read_files() -> list[str]:
    return [" ".join(Path(path).read_text().split()) for path in ("/agent/notes", "project.txt")]


@prism.step
def read_key() -> str:
    return os.environ.get("API_KEY", "")


@prism.step
def write_data(size: int) -> None:
    Path("/agent/data").write_bytes(os.urandom(size))


class Coder(prism.Actor):
    def __init__(self) -> None:
        self.history: list[str] = []
        self._first_key = read_key()
        self.kept_key = self._first_key
        # A replay diverges unless the key and the order of this set are the original's.
        effect(f"start:{prism.info().key}:" + "".join(set("abcdefghijklmnop")))

    @prism.on_message
    def edit(self, word: str) -> list[str]:
        if word == "ask":
            word = "approved" if prism.approval("Continue?") else "denied"
        self.history.append(word)
        prism.command(["sh", "-c", 'echo "$1" | tee -a /agent/notes project.txt', "sh", word])
        effect(f"{VERSION}:{word}")
        return [" ".join(self.history), *read_files()]

    @prism.method
    def reveal(self) -> None:
        effect(f"keys:{self._first_key}:{self.kept_key}")

    @prism.method
    def identify(self) -> str:
        me = prism.info()
        try:
            outcome = prism.send(f"{me.type}/{me.key}", "stray")
        except prism.StepFailed as failed:
            outcome = failed.code
        return f"{me.name} {me.key} {outcome}"

    @prism.method
    def fill(self, size: int) -> None:
        write_data(size)


Coder.serve()
