// Lets a program outside Prism, such as a web backend, talk to agents.

import { randomUUID } from "node:crypto";

import { type Duration, span } from "../duration.ts";
import { ApiError, UsageError } from "../errors.ts";
import type { ServerOptions, ServerRequest } from "../transport.ts";
import { plain } from "../values.ts";
import { AgentBlocked, type Blocked, Delivery, POLL_MS, type Poll, type Progress } from "./delivery.ts";
import { Feed, type FollowOptions } from "./feed.ts";
import { type ForkOptions, type ForkPlan, type RemoteFork, forkFields } from "./forks.ts";
import { Gateway } from "./gateway.ts";

const BLOCKED = ["PARKED", "PAUSED", "FAILED"];
const FINISHED = ["COMPLETED", "CANCELLED"];

export interface RequestOptions {
  /** Makes your own retries safe, such as those of a web request. The client's retries always are. */
  idempotencyKey?: string;
  /** Stops the request. The agent may still get it. */
  signal?: AbortSignal;
}

/** A connection to a cluster. Create one and share it. */
export class Client {
  readonly #gateway: Gateway;

  constructor(options: ServerOptions = {}) {
    this.#gateway = new Gateway(options);
  }

  /** Returns a handle for an agent. The first message or call to a new `TYPE/KEY` creates it. */
  agent(name: string): RemoteAgent {
    return new RemoteAgent(this.#gateway, name);
  }
}

/** An agent, by name or ID. Nothing checks that a result has the type `Result`. */
export class RemoteAgent {
  readonly name: string;
  readonly #gateway: Gateway;
  readonly #route: string;

  /** @internal */
  constructor(gateway: Gateway, name: string) {
    if (typeof name !== "string" || ["", ".", ".."].includes(name) || !name.isWellFormed()) {
      throw new UsageError(`invalid agent name ${JSON.stringify(name)}; use a name such as chat/alice`);
    }
    this.name = name;
    this.#gateway = gateway;
    this.#route = `agents/${encodeURIComponent(name)}`;
  }

  /** Queues a message. `result` of the delivery waits for its turn. Rejects with `AgentBlocked`. */
  async send<Result = unknown>(body: unknown, options: RequestOptions & { subject?: string } = {}): Promise<Delivery<Result>> {
    const request = this.#post("messages", { subject: options.subject, body: plain(body, "body") }, options);
    const { id, blocked } = await this.#gateway.json<{ id: string; blocked?: Blocked }>(request);
    const delivery = this.message<Result>(id);
    if (blocked) throw new AgentBlocked(delivery, blocked);
    return delivery;
  }

  /**
   * Calls a method and returns its result. Rejects with `TurnFailed` or `AgentBlocked`.
   * `timeout` is the time that the agent has to reply, by default one hour. After it, the call fails with the code `timeout`.
   */
  async call<Result = unknown>(method: string, body?: unknown, options: RequestOptions & { timeout?: Duration } = {}): Promise<Result> {
    const request = this.#post("calls", { method, body: plain(body, "body"), timeout: span(options.timeout) }, options);
    const view = await this.#callView(request, POLL_MS, true);
    const route = `${this.#route}/calls/${encodeURIComponent(view.id)}`;
    const poll: Poll = (waitMs, untilBlocked, signal) => this.#callView({ route, signal }, waitMs, untilBlocked);
    return new Delivery<Result>(this.name, "call", view.id, poll).wait(view, Infinity, { signal: options.signal });
  }

  /** Returns the delivery of an earlier `send`, which another process may have made. */
  message<Result = unknown>(id: string): Delivery<Result> {
    if (!id) throw new UsageError("a message needs an ID; use the `id` of the delivery that `send` returned");
    return new Delivery(this.name, "message", id, (waitMs, _, signal) => this.#turnView(id, waitMs, signal));
  }

  /** Follows the feed of an existing agent, from the start of its current turn or after an event. */
  follow(options: FollowOptions = {}): Feed {
    return new Feed(this.#gateway, `${this.#route}/feed`, options);
  }

  /** Lists the messages and effects after the turn `at`, which a fork with `resend` would repeat. */
  forkPlan({ at, signal }: { at?: number; signal?: AbortSignal } = {}): Promise<ForkPlan> {
    return this.#gateway.json({ route: `${this.#route}/fork`, query: { at: at?.toString() }, signal });
  }

  /** Starts a new agent with the state and files that this one had after a turn. */
  async fork<Result = unknown>(name: string, options: ForkOptions = {}): Promise<RemoteFork<Result>> {
    const request = this.#post("fork", forkFields(name, options), options);
    const view = await this.#gateway.json<{ agent: { name: string }; message: string | null; resent: number; created: boolean }>(request);
    const agent = new RemoteAgent(this.#gateway, view.agent.name);
    const { message, resent, created } = view;
    return { agent, delivery: message ? agent.message<Result>(message) : undefined, resent, created };
  }

  #post(route: string, fields: object, { idempotencyKey = randomUUID(), signal }: RequestOptions): ServerRequest {
    if (!/^[!-~]([ -~]*[!-~])?$/.test(idempotencyKey)) {
      throw new UsageError(`invalid idempotency key ${JSON.stringify(idempotencyKey)}; use printable ASCII, such as a UUID`);
    }
    return { route: `${this.#route}/${route}`, body: JSON.stringify(fields), headers: { "idempotency-key": idempotencyKey }, signal };
  }

  async #callView(request: ServerRequest, waitMs: number, untilBlocked: boolean): Promise<Progress & { id: string }> {
    try {
      return await this.#gateway.json({ ...request, query: { wait: span(waitMs), until_blocked: untilBlocked ? "true" : undefined } });
    } catch (error) {
      // An older server has refused the request before it had any effect.
      if (untilBlocked && error instanceof ApiError && error.cause === "unknown_parameter") return this.#callView(request, waitMs, false);
      throw error;
    }
  }

  async #turnView(message: string, waitMs: number, signal: AbortSignal | undefined): Promise<Progress> {
    const find = async (wait?: string) =>
      (await this.#gateway.json<{ items: Progress[] }>({ route: `${this.#route}/turns`, query: { message, wait }, signal })).items[0];
    const turn = await find(span(waitMs));
    if (turn) return turn;
    const agent = await this.#gateway.json<Blocked>({ route: this.#route, signal });
    if (![...BLOCKED, ...FINISHED].includes(agent.state)) return { state: "WAITING" };
    const error = { code: "agent_finished", message: `the agent is ${agent.state.toLowerCase()}, and has no turn for message ${message}` };
    // The turn may have ended just before the agent did.
    return (await find()) ?? (BLOCKED.includes(agent.state) ? { state: "WAITING", blocked: agent } : { state: "FAILED", error });
  }
}
