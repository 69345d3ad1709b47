// Runs agents in this process, against a model of the server.

import { rmSync } from "node:fs";

import type { InputAnd, Program } from "../agents.ts";
import { type Duration, milliseconds } from "../duration.ts";
import type { Key } from "../keys.ts";
import { plain } from "../values.ts";
import type { CommandResult } from "../work.ts";
import { type Replies, TestAgent } from "./agent.ts";
import { Clock } from "./clock.ts";
import type { A2AMessage, A2AStub } from "./peers.ts";
import { type CrashPoint, World } from "./world.ts";

export interface RunnerOptions {
  /** The real time that one operation may take. Default: 30 seconds. */
  timeout?: Duration;
  /** Restart a process after each new outcome, unless a step is running. This finds code that replays differently. */
  replayAlways?: boolean;
}

export interface StartOptions {
  /** Default: `TYPE/KEY`, or else `main`. */
  name?: string;
  type?: string;
  key?: string;
}

/** A cluster for one test. Agents run only during its asynchronous operations, so await those one at a time. */
export class Runner implements Disposable {
  readonly #world = new World();
  readonly #clock: Clock;

  constructor({ timeout = "30s", replayAlways = false }: RunnerOptions = {}) {
    this.#clock = new Clock(this.#world, milliseconds(timeout));
    this.#world.replaysAlways = replayAlways;
  }

  /** The virtual time in Unix milliseconds. `Date.now` is not affected. */
  get now(): number {
    return this.#world.now;
  }

  /** Creates an agent or actor. */
  start<Input, Output, Handle>(
    program: Program<Input, Output, Handle>,
    ...[input, options]: InputAnd<NoInfer<Input>, StartOptions>
  ): TestAgent<Output, Replies<Handle>> {
    const { type, key, name = type && key ? `${type}/${key}` : "main" } = options ?? {};
    const record = Object.assign(this.#world.create(name, program.entry, plain(input, "input")), { type, key });
    return new TestAgent(this.#world, this.#clock, record);
  }

  /** Returns any agent, such as `main/child`. */
  agent(name: string): TestAgent {
    return new TestAgent(this.#world, this.#clock, this.#world.find(name));
  }

  /** Runs all agents until they wait, without skipping time. */
  settle(): Promise<void> {
    return this.#clock.settle();
  }

  /** Skips time, and runs the agents at each deadline on the way. */
  async advance(duration: Duration): Promise<void> {
    await this.settle();
    await this.#clock.skip(() => false, this.now + milliseconds(duration));
  }

  /** Sends a message to a topic's subscribers and returns their number. */
  publish(topic: string, body: unknown): number {
    return this.#world.publish(null, topic, plain(body, "body"));
  }

  getKey(key: string): Key {
    return structuredClone(this.#world.getKey(key));
  }

  setKey(key: string, value: unknown): void {
    this.#world.setKey(key, plain(value, "value"));
  }

  /** Answers commands with their standard output or result. */
  stubCommand(stub: (command: { argv: string[]; env?: Record<string, string>; cwd?: string }) => string | Partial<CommandResult>): void {
    this.#world.stubs.set("command", (command) => {
      const answer = stub(command);
      const { exitCode = 0, timedOut = false, ...output } = typeof answer === "string" ? { stdout: answer } : answer;
      return { stdout: "", stderr: "", truncated: false, ...output, exit_code: exitCode, timed_out: timedOut };
    });
  }

  /** Answers jobs with fields of their result. An error fails the step. */
  stubJob(stub: (spec: Record<string, unknown>) => object): void {
    this.#stubSubmission("job", stub);
  }

  stubSweep(stub: (spec: Record<string, unknown>) => object): void {
    this.#stubSubmission("sweep", stub);
  }

  /** Answers the messages to an A2A agent with a result or an `InputRequired`. An error fails the task, and no result keeps it working. */
  stubA2A(url: string, stub: (message: A2AMessage) => unknown): A2AStub {
    return this.#world.peers.add(url, stub);
  }

  #stubSubmission(kind: string, stub: (spec: Record<string, unknown>) => object): void {
    this.#world.stubs.set(kind, (spec) => plain({ id: kind, state: "COMPLETED", results: [], ...stub(spec) }, "result"));
  }

  /**
   * Kills a process once, at the next step with this label: `before` it begins, `during` a local step (its code has
   * run, but no outcome is recorded), or `after` its outcome is recorded.
   */
  crashAt(label: string, when: CrashPoint = "after"): void {
    this.#world.crashes.push({ label, when });
  }

  /** Stops all agents and deletes their directories. */
  close(): void {
    for (const agent of this.#world.agents.values()) agent.run?.kill();
    rmSync(this.#world.root, { recursive: true, force: true });
  }

  [Symbol.dispose](): void {
    this.close();
  }
}
