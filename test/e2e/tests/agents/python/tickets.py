"""Runs short steps that may be retried, and crashes once in one of them."""

import os

import prism


@prism.step(on_crash="retry")
def short(number: int) -> None:
    pass


@prism.step(on_crash="retry")
def fatal() -> None:
    step = prism.current_step()
    with open("/outside/effects", "a") as effects:
        print(step.number, step.effect_key, file=effects)
    if step.number == 1:
        os._exit(1)


@prism.agent
def main() -> None:
    while (message := prism.receive()).subject == "run":
        for number in range(message.body):
            short(number)
        prism.reply(message, None)
    short(-1)
    fatal()


main.run()
