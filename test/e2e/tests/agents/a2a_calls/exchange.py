"""A shop that calls billing on another cluster, which in turn calls the shop's ledger."""

import os
import sys
import time
from pathlib import Path

import prism
from prism.a2a.protocol import PeerClient

OUTSIDE = Path("/outside")


@prism.step
def effect(text: str) -> None:
    with (OUTSIDE / "effects").open("a") as file:
        print(text, file=file)


@prism.step(on_crash="retry", max_attempts=10)
def hold(name: str) -> None:
    (OUTSIDE / f"{name}.held").touch()
    while not (OUTSIDE / f"{name}.released").exists():
        time.sleep(0.05)


def peer() -> prism.A2AAgent:
    return prism.A2AAgent(os.environ["PEER"], token=os.environ["PEER_TOKEN"], ca="peer-ca.pem", poll="1s")


def lose_each_first_response(send):
    """Die after the peer has accepted a message, and before the journal has its task."""

    def dying(client, message):
        snapshot, marker = send(client, message), OUTSIDE / f"{message['messageId']}.lost"
        if not marker.exists():
            marker.touch()
            os._exit(1)
        return snapshot

    return dying


PeerClient.send = lose_each_first_response(PeerClient.send)


@prism.agent
def shop() -> str:
    hold("order")
    question = peer().send("42")
    hold("answer")
    receipt = peer().send({"approve": True}, task=question.task)
    effect("ship")
    return f"{question.text} {receipt.text}"


class Billing(prism.Actor):
    @prism.on_message
    def charge(self, order: str) -> str:
        effect("reserve")
        hold("reserve")
        if not prism.approval(f"Charge {order}?"):
            return "declined"
        effect("charge")
        return peer().send(order).text


class Ledger(prism.Actor):
    @prism.on_message
    def book(self, order: str) -> str:
        if order == "slow":
            effect("wait")
            prism.sleep("1h")
        if order == "ask":
            prism.approval("Book it?")
        effect("book")
        return f"booked {order}"


{"shop": shop.run, "billing": Billing.serve, "ledger": Ledger.serve}[sys.argv[1]]()
