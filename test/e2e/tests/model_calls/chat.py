"""An agent that asks the model once in each turn."""

import prism
from ask import ask


@prism.step(on_crash="retry")
def think(prompt):
    return ask(prompt)


class Chat(prism.Actor):
    @prism.on_message
    def reply(self, prompt):
        return think(prompt)


Chat.serve()
