"""An actor whose first process dies in a tool call. Its steps have the names that the adapters use."""

import logging
import os

import prism

logging.basicConfig(level=logging.INFO, format="%(message)s")


@prism.step
def model(prompt: str) -> str:
    return "private answer"


@prism.step(on_crash="retry")
def tool(order: str) -> None:
    print("refunding")
    if prism.info().fence == 1:
        os._exit(1)


class Shop(prism.Actor):
    @prism.on_message
    def handle(self, text: str) -> str:
        print("asking")
        answer = model(text)
        logging.info("answered")
        with prism.fiber("refund:0123456789ab"):
            tool(answer)
        print("done")
        return answer


Shop.serve()
