"""Stops generated programs at every point. Usage: driver.py FIRST_SEED SEEDS STOPS_PER_AGENT

The points of a program depend on its races, so they are found while it runs. New agents run the
program until one passes no point that still lacks a stop. Each seed also generates an actor, whose one
agent is stopped at random points.
"""

import asyncio
import random
import sys
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path
from pprint import pformat

from generate import generate
from trial import Starved, Trial
from turn_trial import TurnTrial
from wire import api

FIRST_SEED, SEEDS, STOPS_PER_AGENT = map(int, sys.argv[1:])
SEEDS_AT_ONCE, AGENTS_PER_SEED = 10, 2
AGENTS_MAX, STARVED_MAX = 1000, 10
totals = Counter()
# These points come before or after all of a program's own code, so one program covers them.
COMMON = ("start", "complete", "step end", "finish last", "last. after its write")
common_covered = set()


class StopPlan:
    """Chooses one agent's stops. Gaps between them let work finish undisturbed before the next replay."""

    def __init__(self, name, covered):
        self.random, self.covered = random.Random(name), covered
        self.left, self.gap, self.missed = STOPS_PER_AGENT, 0, set()

    def should_stop(self, point):
        covered = common_covered if point.endswith(COMMON) else self.covered
        if point in covered:
            return False
        if self.gap or not self.left:
            self.gap = max(self.gap - 1, 0)
            self.missed.add(point)
            return False
        self.left, self.gap = self.left - 1, self.random.randrange(3)
        covered.add(point)
        return True


async def describe(seed, program, trial):
    steps = [f"{step['name']} {step['state']} {step.get('sequence')}" for step in await trial.journal()]
    output = ""
    with suppress(RuntimeError):
        output = await api("GET", f"{trial.name}/logs?stream=stderr&tail_bytes=2000")
    summary = f"seed {seed} failed: {trial.failure!r}\nStopped at: {trial.stops}"
    repeat = f"Repeat with PRISM_AGENT_REPLAY='{seed} 1 {STOPS_PER_AGENT}'"
    sections = [program, "History:", *trial.history, "Journal:", *steps, "Output:", output]
    return "\n".join([f"== seed {seed}", *sections, summary, repeat])


async def check(seed):
    Path(f"outside/seed_{seed}.py").write_text(generate(seed))
    covered, numbers = set(), iter(range(AGENTS_MAX))
    await asyncio.gather(*(run_agents(seed, numbers, covered) for _ in range(AGENTS_PER_SEED)))
    await check_turns(seed)


async def check_turns(seed):
    trial = TurnTrial(seed)
    await trial.run()
    totals.update(actors=1, stops=len(trial.stops))
    if trial.failure:
        totals.update(failures=1)
        print(await describe(seed, pformat(trial.plan), trial), file=sys.stderr, flush=True)
    await api("POST", f"{trial.name}/cancel", {})


async def run_agents(seed, numbers, covered):
    for number in numbers:
        name = f"seed-{seed}-{number}"
        plan = StopPlan(name, covered)
        trial = Trial(name, f"seed_{seed}.py", plan.should_stop)
        await trial.run()
        if isinstance(trial.failure, Starved) and totals["starved"] < STARVED_MAX:
            totals.update(starved=1)
            covered.difference_update(trial.stops)
            continue
        totals.update(agents=1, stops=len(trial.stops), idle_stops=trial.idle_stops)
        if trial.failure:
            totals.update(failures=1)
            print(await describe(seed, generate(seed), trial), file=sys.stderr, flush=True)
        await api("DELETE", name)
        if trial.failure or plan.missed <= covered | common_covered:
            return
    raise AssertionError(f"seed {seed} still has new points after {AGENTS_MAX} agents")


async def main():
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(3 * SEEDS_AT_ONCE * AGENTS_PER_SEED))
    seeds = iter(range(FIRST_SEED, FIRST_SEED + SEEDS))

    async def work():
        for seed in seeds:
            await check(seed)

    await asyncio.gather(*(work() for _ in range(SEEDS_AT_ONCE)))
    print(dict(totals))


asyncio.run(main())
sys.exit(totals["failures"] > 0)
