"""Plays a generated conversation with an actor that is stopped at random points, and upgraded."""

import asyncio
import random
import time

from oracle import require
from trial import PATIENCE_SECONDS, Trial
from turn_plans import generate, predict
from wire import api

STOP_PROBABILITY, STOPS_MAX = 0.03, 10
# Five crashes without progress park the agent, and an upgrade would then no longer wait for its turn.
STOPS_IN_A_ROW_MAX = 3


class TurnTrial(Trial):
    def __init__(self, seed):
        super().__init__(f"turns-{seed}", "turn_actors.py", self.draw_stop)
        self.seed, self.plan, self.stopper = seed, generate(seed), random.Random(seed)
        self.waits, self.stops_in_a_row = set(), 0

    def draw_stop(self, point):
        if point.startswith(("after finish", "after stash")):
            self.stops_in_a_row = 0
        allowed = len(self.stops) < STOPS_MAX and self.stops_in_a_row < STOPS_IN_A_ROW_MAX
        stops = allowed and self.stopper.random() < STOP_PROBABILITY
        self.stops_in_a_row += stops
        return stops

    async def forward(self, process, verb, body):
        call = await super().forward(process, verb, body)
        if (body.get("receive") or {}).get("subject") == "go":
            self.waits.add(body["stash"])
        return call

    async def until(self, condition):
        while not await condition():
            agent = await api("GET", self.name)
            state = f"{agent['state']} {agent.get('reason')}: {agent.get('message')}"
            require(not self.failure and agent["state"] in ("PENDING", "RUNNING", "WAITING"), state)
            require(time.monotonic() - self.active < PATIENCE_SECONDS, f"stuck: {state}")
            await asyncio.sleep(0.1)

    async def turns(self):
        items = (await api("GET", f"{self.name}/turns?limit=100"))["items"]
        return [[turn["body"], turn["state"], turn.get("result")] for turn in reversed(items)]

    async def call(self, method, body):
        call = await api("POST", f"{self.name}/calls", {"method": method, "body": body})

        async def is_answered():
            call.update(await api("GET", f"{self.name}/calls/{call['id']}?wait=2s"))
            return call["state"] != "WAITING"

        await self.until(is_answered)
        return call.get("result")

    async def upgrade(self, event):
        async def is_due():
            number = event["number"]
            return number in self.waits if event["in_turn"] else len(await self.turns()) > number

        await self.until(is_due)
        await api("POST", f"{self.name}/upgrade", self.spec(self.seed, event["upgrade"]))

    async def supervise(self):
        turns, effects, state = predict(self.plan)
        await api("PUT", self.name, self.spec(self.seed, 0))
        for event in self.plan.events:
            self.log(f"event {event}")
            if "upgrade" in event:
                await self.upgrade(event)
            elif event["call"]:
                expect("reply", await self.call(event["method"], event["body"]), turns[event["number"]][2])
            else:
                await api("POST", f"{self.name}/messages", {"subject": event["method"], "body": event["body"]})
                if event["release"]:
                    await api("POST", f"{self.name}/messages", {"subject": "go", "body": None})

        async def has_ended():
            return len(await self.turns()) >= len(turns)

        await self.until(has_ended)
        expect("turns", await self.turns(), turns)
        expect("effects", sorted(self.oracle.effect_keys), sorted(effects))
        expect("state", await self.call("read", {}), state)


def expect(noun, actual, expected):
    require(actual == expected, f"wrong {noun}: {actual} instead of {expected}")
