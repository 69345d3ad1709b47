"""The agent that backend.py talks to. The order `crash` kills its process inside a step."""

import os

import prism
from outside_world import effect


@prism.step
def order(item: str) -> str:
    prism.stream(f"ordering {item}")
    effect(item)
    if item == "crash":
        os._exit(1)
    return item


class Shop(prism.Actor):
    def __init__(self):
        self.orders = []

    @prism.on_message
    def chat(self, item: str) -> int:
        self.orders.append(order(item))
        if item == "invalid":
            raise ValueError("no such item")
        if item == "piano":
            prism.approval("Really?")
        return len(self.orders)


Shop.serve()
