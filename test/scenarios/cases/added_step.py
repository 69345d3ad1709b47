import prism
from outside import effect


@prism.step
def mail(text: str) -> None:
    effect("mail")


@prism.step
def sms(to: str, text: str) -> str:
    effect("sms")
    return f"sent {text}"


@prism.agent
def old_loop() -> None:
    for _ in range(4):
        mail(prism.receive().body)


@prism.agent
def new_loop() -> list:
    receipts = []
    for _ in range(4):
        text = prism.receive().body
        mail(text)
        receipts.append(sms("+100", text))
    return receipts


main, upgraded = old_loop, new_loop
