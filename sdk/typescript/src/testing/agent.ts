// What a test can do with one agent.

import { randomUUID } from "node:crypto";
import type { DatabaseSync } from "node:sqlite";

import type { Program } from "../agents.ts";
import { transact } from "../directory.ts";
import { type Duration, milliseconds } from "../duration.ts";
import { UsageError } from "../errors.ts";
import { decode, plain } from "../values.ts";
import { type StepState, resultOf } from "../wire.ts";
import { answerApproval } from "./actions.ts";
import type { Clock } from "./clock.ts";
import { AgentFailed, Stuck } from "./errors.ts";
import { forkAgent } from "./forks.ts";
import { type AgentRecord, type AgentState, type Outcome, type RecordedTurn, lastLabel } from "./records.ts";
import { type Decision, resume } from "./resume.ts";
import { type World, failure } from "./world.ts";

/** A step in the journal. */
export interface RecordedStep {
  name: string;
  /** The function's name, or the kind of action. */
  label: string;
  kind: string;
  state: StepState;
  attempt: number;
  result: unknown;
  error: string | undefined;
}

/** An open request for a decision. */
export interface OpenApproval {
  id: string;
  prompt: string;
  details: unknown;
}

/** The result of each method of an actor's handle. Other names give `unknown`. */
export type Replies<Handle> = Record<string, unknown> & {
  [Method in keyof Handle]: Handle[Method] extends (...args: never) => infer Result ? Awaited<Result> : unknown;
};

/** An agent in a `Runner`. Its asynchronous methods let all agents run until they wait, before and after. */
export class TestAgent<Output = unknown, Results extends Record<string, unknown> = Record<string, unknown>> {
  readonly #world: World;
  readonly #clock: Clock;
  readonly #record: AgentRecord;

  /** @internal */
  constructor(world: World, clock: Clock, record: AgentRecord) {
    this.#world = world;
    this.#clock = clock;
    this.#record = record;
  }

  get name(): string {
    return this.#record.name;
  }

  get state(): AgentState {
    return this.#record.state;
  }

  /** Why the agent is parked or has failed, such as `diverged` or `unknown_outcome`. */
  get reason(): string | undefined {
    return this.#record.reason;
  }

  get error(): string | undefined {
    return this.#record.error;
  }

  /** The number of processes that it has had. */
  get runs(): number {
    return this.#record.fence;
  }

  /** What its steps have reported. */
  get usage(): { tokens: number; cost: number } {
    return { ...this.#record.usage };
  }

  /** The SDK's warnings, such as failed attempts. */
  get logs(): string[] {
    return [...this.#record.logs];
  }

  /** The last saved version of its directory. */
  get directory(): string {
    return this.#record.saved;
  }

  /** The journal, in the order in which the steps began. */
  get steps(): RecordedStep[] {
    return [...this.#record.steps.values()].map(({ name, kind, state, attempt, result, error }) => ({
      ...{ name, label: lastLabel(name), kind, state, attempt, error: error?.message },
      result: kind === "local" && result !== undefined ? decode(result) : result,
    }));
  }

  /** An actor's finished turns, oldest first. */
  get turns(): RecordedTurn[] {
    return structuredClone(this.#record.turns);
  }

  get approvals(): OpenApproval[] {
    const open = this.#record.waiting("approval");
    return open.map(({ effect_key, action }) => ({ id: effect_key, prompt: action.prompt, details: action.details }));
  }

  /** Returns the text of the latest step with this label or name. */
  stream(label: string): string {
    const step = [...this.#record.steps.values()].findLast(({ name }) => name === label || lastLabel(name) === label);
    if (!step) throw new UsageError(`agent ${this.name} has no step ${label}; a stash may have dropped it`);
    return step.stream;
  }

  /** Reads the saved version of the agent's database. */
  db<Result>(read: (database: DatabaseSync) => Result): Result {
    return transact(this.directory, true, read);
  }

  /** Puts a message in the mailbox. The agent gets it during the next asynchronous operation. */
  send(body: unknown, { subject }: { subject?: string } = {}): void {
    this.#world.post(this.#record, { from: null, subject: subject ?? null, body: plain(body, "body") });
  }

  /** Skips time until the reply. Rejects with `StepFailed` if the method fails. */
  async call<Method extends string>(method: Method, body?: unknown, options: { timeout?: Duration } = {}): Promise<Results[Method]> {
    await this.#clock.settle();
    const [world, id] = [this.#world, randomUUID()];
    let outcome: Outcome | undefined;
    world.call(this.#record, { from: null, subject: method, body: plain(body, "body"), call: id }, (reply) => (outcome = reply));
    const answered = await this.#clock.skip(() => outcome !== undefined, world.now + milliseconds(options.timeout ?? "1h"));
    if (!answered) world.reply(id, failure("timeout", `agent ${this.name} did not reply and is ${this.#describe()}`));
    const state = outcome && "result" in outcome ? "COMPLETED" : "FAILED";
    return resultOf({ name: method, state, ...outcome }) as Results[Method];
  }

  /** Skips time until the agent has finished or is parked. Rejects with `Stuck` if only the test could wake it. */
  async wait(): Promise<AgentState> {
    if (await this.#clock.skip(() => this.#record.finished || this.state === "PARKED")) return this.state;
    const open = this.steps.filter(({ state }) => state === "WAITING").map(({ name }) => name);
    throw new Stuck(`agent ${this.name} waits for ${open.join(", ")}; send a message or answer the approval first`);
  }

  /** Like `wait`, but returns the result. Rejects with `AgentFailed` unless the agent completes. */
  async result(): Promise<Output> {
    if ((await this.wait()) === "COMPLETED") return this.#record.result as Output;
    throw new AgentFailed(`agent ${this.name} is ${this.#describe()}`, { cause: this.#record.cause });
  }

  #describe(): string {
    return `${this.state}${this.reason ? ` (${this.reason})` : ""}${this.error ? `: ${this.error}` : ""}`;
  }

  /** Approves a request. `id` is optional if there is only one. */
  approve(options: { id?: string; comment?: string } = {}): Promise<void> {
    return this.#answer("approved", options);
  }

  deny(options: { id?: string; comment?: string } = {}): Promise<void> {
    return this.#answer("denied", options);
  }

  #answer(outcome: string, { id, comment }: { id?: string; comment?: string }): Promise<void> {
    return this.#change(() => {
      const open = this.#record.waiting("approval").filter(({ effect_key }) => effect_key === (id ?? effect_key));
      if (!open[0] || open[1]) throw new UsageError(`agent ${this.name} has ${open.length} matching approvals; give the id of one`);
      answerApproval(this.#world, this.#record, open[0], outcome, comment);
    });
  }

  /** Starts a new agent with the state and files after the turn `at`, and optionally with new code. */
  async fork(
    name: string,
    { code, ...options }: { at?: number; code?: Program<never, unknown, unknown>; keepTriggers?: boolean } = {},
  ): Promise<TestAgent<Output, Results>> {
    await this.#clock.settle();
    const record = forkAgent(this.#world, this.#record, name, { ...options, entry: code?.entry });
    await this.#clock.settle();
    return new TestAgent(this.#world, this.#clock, record);
  }

  cancel(): Promise<void> {
    return this.#change(() => this.#world.cancel(this.#record));
  }

  /**
   * Kills the process and starts another. With `upgrade`, that runs new code. A divergence parks the agent.
   * An upgrade waits for the end of an actor's open turn, unless the program has parked or failed the agent.
   */
  replay(upgrade?: Program<never, unknown, unknown>): Promise<void> {
    return this.#change(() => {
      if (this.state === "COMPLETED" || this.state === "CANCELLED") {
        throw new UsageError(`agent ${this.name} is ${this.state}; replay it while it waits, or set the runner's replayAlways`);
      }
      if (upgrade) this.#record.upgrade = upgrade.entry;
      else this.#record.run?.kill();
    });
  }

  /** Resumes a parked or failed agent. */
  resume(decision: Decision = {}): Promise<void> {
    return this.#change(() => resume(this.#world, this.#record, decision));
  }

  async #change(action: () => void): Promise<void> {
    await this.#clock.settle();
    action();
    await this.#clock.settle();
  }
}
