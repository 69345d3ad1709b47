import prism
from outside import effect


@prism.step
def ask(style: str, text: str) -> str:
    effect("ask")
    return f"{style} {text}"


@prism.step
def pay() -> None:
    effect("pay")


@prism.step
def notify(answer: str) -> None:
    effect("notify")


class OldChat(prism.Actor):
    history: list[str] = []

    def answer(self, style: str, text: str) -> str:
        self.history.append(text)
        answer = ask(style, text)
        if text == "bad":
            raise ValueError("the message was refused")
        if text == "hold":
            prism.approval("Continue?")
        if text == "pay":
            pay()
        return f"{answer} {len(self.history)}"

    @prism.on_message
    def onMessage(self, text: str) -> str:
        return self.answer("brief", text)


class NewChat(OldChat):
    @prism.on_message
    def onMessage(self, text: str) -> str:
        answer = self.answer("kind", text)
        notify(answer)
        return answer


main, upgraded = OldChat, NewChat
