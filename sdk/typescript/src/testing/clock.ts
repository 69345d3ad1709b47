// Runs the agents, and moves virtual time.

import { setImmediate as nextTick, setTimeout as delay } from "node:timers/promises";

import { timeOut } from "./actions.ts";
import { Stuck } from "./errors.ts";
import type { AgentRecord } from "./records.ts";
import { Run } from "./run.ts";
import { applyUpgrade } from "./turns.ts";
import type { World } from "./world.ts";

export class Clock {
  readonly #world: World;
  readonly #limit: number;

  /** `limit` is the real time that one operation may take. */
  constructor(world: World, limit: number) {
    this.#world = world;
    this.#limit = limit;
  }

  /** Runs the agents until all of them wait. While a step's code runs, time passes at its real speed. */
  async settle(deadline = performance.now() + this.#limit): Promise<void> {
    const world = this.#world;
    for (;;) {
      const events = world.events;
      for (const agent of world.agents.values()) this.#serve(agent);
      await nextTick();
      if (world.problem) throw world.problem;
      const runs = [...world.agents.values()].filter((agent) => agent.run);
      const working = runs.find(isWorking);
      const began = performance.now();
      if (began > deadline) throw new Stuck(`after ${this.#limit} ms, ${describeWork(working ?? runs[0])}`);
      if (world.events !== events || runs.some(({ run }) => run?.session?.dispatcher.busy)) continue;
      if (!working && !runs.some((agent) => this.#parkIfDiverged(agent))) return;
      await delay(1);
      this.#moveTo(world.now + Math.round(performance.now() - began));
    }
  }

  /** Skips time until `isDone`, or at most until `end`. Returns whether it is done. */
  async skip(isDone: () => boolean, end = Infinity): Promise<boolean> {
    const deadline = performance.now() + this.#limit;
    for (;;) {
      await this.settle(deadline);
      if (isDone()) return true;
      const next = this.#deadlines().reduce((first, { due }) => Math.min(first, due), end);
      if (next === Infinity || this.#world.now >= end) return false;
      this.#moveTo(next);
    }
  }

  #serve(agent: AgentRecord): void {
    applyUpgrade(agent);
    if (agent.finished || agent.state === "PARKED") agent.run?.kill();
    else (agent.run ?? new Run(this.#world, agent)).serve();
  }

  #parkIfDiverged(agent: AgentRecord): boolean {
    const held = [...(agent.run?.requests ?? [])].find(({ conflict }) => conflict);
    if (!held) return false;
    const { name = held.call } = held.body as { name?: string };
    const added = `an upgrade added step ${name}, which would run for messages that were already handled`;
    this.#world.park(agent, "diverged", held.added ? added : `the program requested ${name}, but the journal has ${held.conflict?.name}`);
    agent.addedStep = held.added ? name : undefined;
    return true;
  }

  #moveTo(time: number): void {
    const world = this.#world;
    const passed = this.#deadlines().filter(({ due }) => due <= time);
    world.now = Math.max(world.now, time);
    for (const { fire } of passed.sort((a, b) => a.due - b.due)) fire();
  }

  #deadlines(): { due: number; fire: () => void }[] {
    const [world, deadlines] = [this.#world, []] as [World, { due: number; fire: () => void }[]];
    for (const agent of world.agents.values()) {
      if (agent.finished) continue;
      if (agent.due !== undefined) deadlines.push({ due: agent.due, fire: () => world.finish(agent, "CANCELLED") });
      for (const step of agent.steps.values()) {
        const fire = () => {
          step.due = undefined;
          if (step.state === "WAITING") timeOut(world, agent, step);
          else if (step.state === "RUNNING") agent.run?.kill(step);
        };
        if (step.due !== undefined) deadlines.push({ due: step.due, fire });
      }
      for (const [subject, timer] of agent.timers) {
        const fire = () => {
          timer.due = world.now + timer.every;
          const isUnread = agent.mailbox.some((mail) => mail.subject === subject && mail.from === null);
          if (!isUnread && !agent.finished) world.post(agent, { from: null, subject, body: null });
        };
        deadlines.push({ due: timer.due, fire });
      }
    }
    return deadlines;
  }
}

function runningStep(agent: AgentRecord): string | undefined {
  // A step that waits for an action inside it is not working.
  const open = [...agent.steps.values()].filter((step) => step.state !== "COMPLETED" && !step.finished);
  const paused = [...(agent.run?.session?.dispatcher.waiters ?? [])].filter((waiter) => waiter.paused);
  const isWaiting = (name: string) => [...open, ...paused].some((inner) => inner.name.startsWith(`${name}/`));
  return [...agent.steps.values()].find(({ name, state }) => state === "RUNNING" && !isWaiting(name))?.name;
}

/** Whether the program runs a step, or waits for something other than Prism. */
function isWorking(agent: AgentRecord): boolean {
  const { run } = agent;
  if (!run?.session || run.session.cancellations.unsent || runningStep(agent)) return true;
  return ![...run.requests].some(({ call }) => call !== "query");
}

function describeWork(agent: AgentRecord | undefined): string {
  const step = agent && runningStep(agent);
  return step ? `step ${step} of agent ${agent.name} is still running` : `agent ${agent?.name} has not come to rest`;
}
