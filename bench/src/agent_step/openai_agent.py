"""An agent that imports a large package, and answers each call with the number of its run."""

import os

import openai  # noqa: F401  (a cold start pays for this import)
import prism


@prism.agent
def main() -> None:
    while True:
        prism.reply(prism.receive(), int(os.environ["PRISM_FENCE"]))


main.run()
