"""A conversation whose prompt the test edits and pins."""

import prism
from outside_world import effect


@prism.agent
def main():
    while (text := prism.receive().body) != "bye":
        style = "brief"
        prism.step(effect)(f"{style}-{text}")


main.run()
