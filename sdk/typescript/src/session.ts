// One run of an agent.

import type { PeerNetwork } from "./a2a/network.ts";
import { Cancellations } from "./cancellations.ts";
import type { Connection } from "./connection.ts";
import { Dispatcher } from "./dispatcher.ts";
import { ignore } from "./errors.ts";
import { History } from "./history.ts";
import { JournalUsage } from "./journal-usage.ts";
import type { Entry } from "./program.ts";
import { Queries } from "./queries.ts";
import type { ReplayOutput } from "./replay-output.ts";
import type { OutsideWork, Stash, StartReply } from "./wire.ts";

/** What a process learns from its environment. */
export interface Environment {
  /** An external agent has none. */
  directory?: string;
  type?: string;
  key?: string;
  /** The test runner's stand-in for the network between agents. */
  peers?: PeerNetwork;
  /** Reports a problem that the program survives. */
  log: (message: string, error?: unknown) => void;
}

export class Session {
  readonly connection: Connection;
  readonly started: StartReply;
  readonly environment: Environment;
  readonly history: History;
  readonly cancellations: Cancellations;
  readonly dispatcher: Dispatcher;
  readonly queries: Queries;
  readonly stashes: Map<string, Stash>;
  readonly journal: JournalUsage;
  /** The unfinished work outside Prism, by key. */
  readonly outsideWork: Map<string, OutsideWork>;
  /** The code of the sub-agents that this run has spawned, by name. */
  readonly spawned = new Map<string, Entry>();
  /** The attempts in progress. */
  readonly attempts = new Set<Promise<unknown>>();
  /** The `cleanup` blocks in progress. */
  readonly cleanups = new Set<{ path: string; ended: Promise<void> }>();
  /** The names that `rootFiber` would keep. The first stash makes them useless. */
  claimed: Set<string> | undefined = new Set();
  /** The markers that must be recorded before the next new step. */
  readonly markers = new Set<Promise<unknown>>();
  /** Set in a process that Prism started. */
  output: ReplayOutput | undefined;
  readonly #failure = Promise.withResolvers<never>();

  constructor(connection: Connection, started: StartReply, environment: Environment) {
    this.connection = connection;
    this.started = started;
    this.environment = environment;
    this.history = new History(started);
    this.journal = new JournalUsage([...this.history.sequences.keys(), ...this.history.open]);
    connection.onStepCall = (name, bytes) => this.journal.add(name, bytes);
    this.stashes = new Map(Object.entries(started.stashes));
    this.outsideWork = new Map(started.outside_work?.map((work) => [work.key, work]));
    this.cancellations = new Cancellations(connection, this.history);
    this.dispatcher = new Dispatcher(this);
    this.queries = new Queries(this);
    this.#failure.promise.catch(ignore);
  }

  /** Whether the cluster knows turns, stashes of changes and `retry_after`. */
  get hasTurns(): boolean {
    return this.started.features?.includes("turns") ?? false;
  }

  /** Fails the agent for an error that no code of the program can handle. */
  fail(error: unknown): void {
    this.#failure.reject(error);
  }

  /** Waits for `work`, unless the run fails or is stopped first. */
  guard<T>(work: Promise<T>): Promise<T> {
    return Promise.race([work, this.#failure.promise, this.connection.closed]);
  }

  /** Records what must precede the next new step. After an error, it never resolves. */
  async prepare(): Promise<void> {
    try {
      await this.queries.declared;
      for (const marker of this.markers) await marker;
      await this.cancellations.flush();
    } catch (error) {
      this.fail(error);
      await new Promise(ignore);
    }
  }

  /** Makes a failing agent wait for `attempt`, whose outcome would otherwise be unknown. */
  async track<T>(attempt: Promise<T>): Promise<T> {
    this.attempts.add(attempt);
    try {
      return await attempt;
    } finally {
      this.attempts.delete(attempt);
    }
  }
}
