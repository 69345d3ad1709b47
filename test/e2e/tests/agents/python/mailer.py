"""A conversation in several versions, which the argument selects."""

import sys

import prism

VERSION = sys.argv[1]


def deliver(text: str) -> None:
    with open("/outside/effects", "a") as effects:
        print(text, file=effects)


@prism.step
def audit(text: str) -> None:
    pass


if VERSION == "renamed":
    deliver.__name__ = deliver.__qualname__ = "post"
mail = prism.step(deliver)


@prism.agent
def main() -> None:
    while (text := prism.receive().body) != "bye":
        if VERSION == "patched" and prism.patched("loud"):
            audit(text)
            text = text.upper()
        mail(text)


main.run()
