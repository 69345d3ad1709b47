// The state that agents share: the clock, mailboxes, calls and keys.

import { mkdtempSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

import { type Duration, milliseconds } from "../duration.ts";
import type { Entry } from "../program.ts";
import type { Json } from "../values.ts";
import { StubNetwork } from "./peers.ts";
import { AgentRecord, type Mail, type Outcome, Refusal, type StepRecord } from "./records.ts";

const GRACE_MS = 30_000;
const MAILBOX_MAX = 1000;

export type CrashPoint = "before" | "during" | "after";

export function length(span: string | number): number {
  return milliseconds(span as Duration);
}

export function failure(code: string, message: string): Outcome {
  return { error: { code, message } };
}

export class World {
  now = Date.now();
  readonly root = mkdtempSync(join(tmpdir(), "prism-test-"));
  readonly agents = new Map<string, AgentRecord>();
  readonly keys = new Map<string, { value: Json; version: number }>();
  /** How to answer each open call, by ID. */
  readonly calls = new Map<string, { to: AgentRecord; answer: (outcome: Outcome) => void }>();
  readonly stubs = new Map<string, (action: never) => Json>();
  readonly peers: StubNetwork = new StubNetwork(this);
  readonly crashes: { label: string; when: CrashPoint }[] = [];
  replaysAlways = false;
  /** Something that a program did and the model lacks. The test's operation throws it. */
  problem: Error | undefined;
  /** Counts requests and replies, to tell when the programs have come to rest. */
  events = 0;
  #keyVersion = 0;

  create(name: string, entry: Entry, input: Json, parent?: AgentRecord): AgentRecord {
    if (this.agents.has(name)) throw new Refusal("conflict", `agent ${name} already exists`);
    const agent = new AgentRecord(name, entry, input, this.newDirectory(), parent);
    this.agents.set(name, agent);
    return agent;
  }

  newDirectory(): string {
    return mkdtempSync(join(this.root, "agent-"));
  }

  find(name: string): AgentRecord {
    const agent = this.agents.get(name);
    if (!agent) throw new Refusal("not_found", `agent ${name} was not found`);
    return agent;
  }

  conclude(agent: AgentRecord, step: StepRecord, outcome: Outcome): void {
    if (step.kind === "call") this.dropCall(step.effect_key);
    const state = "error" in outcome ? "FAILED" : "COMPLETED";
    Object.assign(step, { result: undefined, error: undefined, due: undefined, ...outcome });
    Object.assign(step, { state, finished: this.now, sequence: ++agent.sequence });
  }

  /** Refuses a message that `post` would refuse, so that a commit of several is all or nothing. */
  checkCanReceive(to: AgentRecord, isCall = false): void {
    if (isCall ? to.finished : !to.takesMail) {
      throw new Refusal("wrong_state", `agent ${to.name} is ${to.state} and cannot receive messages`);
    }
    if (to.mailbox.length >= MAILBOX_MAX) throw new Refusal("mailbox_full", `agent ${to.name} has ${MAILBOX_MAX} unread messages`);
  }

  post(to: AgentRecord, mail: Omit<Mail, "id">): string {
    this.checkCanReceive(to, mail.call !== undefined);
    const id = String(++to.sequence);
    to.mailbox.push({ id, ...mail });
    this.deliver(to);
    return id;
  }

  /** Gives each message to the earliest `receive` that matches it. */
  deliver(agent: AgentRecord): void {
    for (const message of agent.mailbox) {
      if (message.call && agent.queries.includes(message.subject ?? "")) continue;
      const step = agent.waiting("receive").find(({ action }) => [undefined, message.subject].includes(action.subject));
      if (!step) continue;
      agent.mailbox = agent.mailbox.filter((other) => other !== message);
      step.message = message;
      this.conclude(agent, step, { result: { ...message } });
    }
  }

  publish(from: string | null, topic: string, body: Json): number {
    const subscribers = [...this.agents.values()].filter((agent) => agent.topics.has(topic) && agent.takesMail);
    for (const to of subscribers) this.checkCanReceive(to);
    for (const to of subscribers) this.post(to, { from, subject: topic, body });
    return subscribers.length;
  }

  call(to: AgentRecord, mail: Required<Omit<Mail, "id">>, answer: (outcome: Outcome) => void): void {
    const { methods } = to.entry;
    if (methods && !Object.hasOwn(methods, mail.subject ?? "")) {
      throw new Refusal("not_found", `agent ${to.name} has no method ${mail.subject}`);
    }
    this.post(to, mail);
    this.calls.set(mail.call, { to, answer });
  }

  /** Ends a call, and returns whether the caller was still waiting. */
  reply(id: string, outcome: Outcome): boolean {
    const call = this.calls.get(id);
    this.dropCall(id);
    call?.answer(outcome);
    return call !== undefined;
  }

  dropCall(id: string): void {
    const to = this.calls.get(id)?.to;
    if (to) to.mailbox = to.mailbox.filter(({ call }) => call !== id);
    this.calls.delete(id);
  }

  getKey(key: string): { ok: boolean; version: number; value: Json } {
    return { ok: true, version: 0, value: null, ...this.keys.get(key) };
  }

  setKey(key: string, value: Json | undefined, ifVersion?: number): ReturnType<World["getKey"]> {
    const old = this.getKey(key);
    if (ifVersion !== undefined && ifVersion !== old.version) return { ...old, ok: false };
    if (value === undefined) this.keys.delete(key);
    else this.keys.set(key, { value, version: ++this.#keyVersion });
    const result = this.getKey(key);
    for (const agent of this.agents.values()) {
      const watchers = agent.waiting("watch").filter(({ action }) => action.key === key && action.after_version !== result.version);
      for (const step of watchers) this.conclude(agent, step, { result });
    }
    return result;
  }

  joinOutcome({ name, state, result, error = "" }: AgentRecord): Outcome {
    return state === "COMPLETED" ? { result } : failure("step_failed", `agent ${name} is ${state}: ${error}`);
  }

  finish(agent: AgentRecord, state: "COMPLETED" | "FAILED" | "CANCELLED"): void {
    Object.assign(agent, { state, due: undefined });
    const remaining = [...agent.outsideWork.values()].map(({ description }) => description).join(", ");
    if (remaining && state !== "COMPLETED") agent.error = `${agent.error}; this work was not stopped and may still run: ${remaining}`;
    for (const other of this.agents.values()) {
      const joins = other.waiting("join").filter(({ action }) => action.agent === agent.name);
      for (const step of joins) this.conclude(other, step, this.joinOutcome(agent));
      if (other.parent === agent && state !== "FAILED") this.cancel(other);
    }
    for (const [id, { to }] of this.calls) {
      if (to === agent && state !== "FAILED") this.reply(id, failure("wrong_state", `agent ${agent.name} is ${state}`));
    }
  }

  cancel(agent: AgentRecord): void {
    if (agent.finished || agent.state === "CANCELLING") return;
    agent.error = "cancelled by request";
    if (agent.fence === 0 || agent.state === "PARKED") return this.finish(agent, "CANCELLED");
    Object.assign(agent, { state: "CANCELLING", due: this.now + GRACE_MS });
    for (const step of agent.steps.values()) {
      if (step.state !== "WAITING" || step.request.cleanup) continue;
      this.conclude(agent, step, failure("cancelled", `agent ${agent.name} was cancelled`));
      step.state = "CANCELLED";
    }
    for (const other of this.agents.values()) if (other.parent === agent) this.cancel(other);
  }

  park(agent: AgentRecord, reason: string, error: string): void {
    if (agent.state === "WAITING") Object.assign(agent, { state: "PARKED", reason, error });
  }
}
