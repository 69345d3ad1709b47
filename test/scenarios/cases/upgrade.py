import prism
from outside import effect


@prism.step
def ask(style: str, language: str, text: str) -> str:
    effect("ask")
    return f"{style} {language} {text}"


@prism.step
def polish(answer: str) -> str:
    effect("polish")
    return answer.upper()


@prism.agent
def old_chat() -> list:
    answers = []
    for _ in range(4):
        text = prism.receive().body
        answers.append(ask(prism.pin("style", "brief"), "en", text))
    return answers


@prism.agent
def new_chat() -> list:
    answers = []
    for _ in range(4):
        text = prism.receive().body
        answer = ask(prism.pin("style", "kind"), prism.pin("language", "fr", before="en"), text)
        answers.append(polish(answer) if prism.patched("polish") else answer)
    return answers


main, upgraded = old_chat, new_chat
