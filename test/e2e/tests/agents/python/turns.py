"""A chat whose second version has another prompt and an added step."""

import os

import prism

VERSION = os.environ["VERSION"]


@prism.step
def effect(text: str) -> str:
    with open("/outside/effects", "a") as effects:
        print(text, file=effects)
    if text.endswith("crash"):
        os._exit(1)
    return text


class Chat(prism.Actor):
    def __init__(self) -> None:
        self.history: list[str] = []

    @prism.on_message
    def chat(self, text: str) -> list[str]:
        self.history.append(effect(f"{VERSION}:{text}"))
        if text == "ask":
            prism.approval("Continue?")
        if text == "raise":
            raise ValueError("refused")
        if VERSION == "2":
            effect("sms")
        return self.history


Chat.serve()
