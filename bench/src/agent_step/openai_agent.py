"""An agent that imports a large package, and answers every call."""

import openai  # noqa: F401  (a cold start pays for this import)
import prism


@prism.agent
def main() -> None:
    while True:
        prism.reply(prism.receive(), "pong")


main.run()
