"""Passes each message on to one context of another agent. relay.ts does the same."""

import os

import prism


def connect() -> prism.A2AAgent:
    return prism.A2AAgent(os.environ["PEER"], token=os.environ["PEER_TOKEN"], poll="1s")


early = connect() if os.environ["HANDLE"] == "early" else None


class Relay(prism.Actor):
    @prism.on_message
    def relay(self, text: str) -> str:
        return (early or connect()).send(text, context="c").text


Relay.serve()
