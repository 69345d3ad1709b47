"""A chat that keeps its whole history, with a step in place of a model request."""

import random
import string

import prism

REPLY_BYTES = 800
CONTEXT_MESSAGES = 5


@prism.step
def complete(messages: list[dict[str, str]]) -> str:
    generator, reply = random.Random(messages[-1]["content"]), ""
    while len(reply) < REPLY_BYTES:
        reply += "".join(generator.choices(string.ascii_lowercase, k=generator.randint(2, 9))) + " "
    return reply


class Chat(prism.Actor):
    history: list[dict[str, str]] = []

    @prism.on_message
    def chat(self, text: str) -> dict[str, object]:
        self.history.append({"role": "user", "content": text})
        reply = complete(self.history[-CONTEXT_MESSAGES:])
        self.history.append({"role": "assistant", "content": reply})
        return {"reply": reply, "messages": len(self.history)}


Chat.serve()
