"""Passes each message on to one context of another agent. relay.ts does the same."""

import os
import time

import prism


def send(text: str) -> prism.A2AReply:
    peer = prism.A2AAgent(os.environ["PEER"], token=os.environ["PEER_TOKEN"], poll="1s")
    return peer.send(text, context="c")


@prism.step
def tool(text: str) -> str:
    return send(text).text


@prism.step(writes=False)
def count(number: int) -> None:
    if number == 60:
        print("busy")
        time.sleep(600)


class Relay(prism.Actor):
    @prism.on_message
    def relay(self, text: str) -> str:
        if text == "in-step":
            return tool("slow")
        if (reply := send(text)).needs_input:
            for number in range(61):
                count(number)
        return reply.text


Relay.serve()
