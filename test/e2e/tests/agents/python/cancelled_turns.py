"""A chat with a step that never ends, and a result that cannot be sent."""

import time

import prism


@prism.step
def work(text: str) -> None:
    with open("/outside/effects", "a") as effects:
        print(text, file=effects)
    if text == "hang":
        open("/outside/hang.held", "w").close()
        time.sleep(3600)


class Chat(prism.Actor):
    def __init__(self) -> None:
        self.history: list[str] = []

    @prism.on_message
    def chat(self, text: str) -> object:
        self.history.append(text)
        work(text)
        return object() if text == "opaque" else self.history


Chat.serve()
