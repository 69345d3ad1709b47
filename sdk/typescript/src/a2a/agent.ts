// The program's handle on an agent that speaks A2A.

import { demandFor } from "../demand.ts";
import { type Duration, milliseconds } from "../duration.ts";
import { UsageError } from "../errors.ts";
import { fiber } from "../fibers.ts";
import type { Pending } from "../pending.ts";
import { currentScope } from "../scope.ts";
import { digest, jsonBytes, plain } from "../values.ts";
import { CANCEL_MS, CallAttempts } from "./attempts.ts";
import { DurableCall } from "./calls.ts";
import { BODY_BYTES_MAX, realNetwork } from "./network.ts";
import { notePeer } from "./open-tasks.ts";
import { PeerAddress, type PeerOptions } from "./peer.ts";
import type { MessageContent } from "./protocol.ts";
import type { A2APart, A2AReply } from "./replies.ts";

const POLL_MS_MAX = 86_000_000;

export interface A2AOptions extends PeerOptions {
  /** The longest time between two checks of a task. Default: 30 seconds. */
  poll?: Duration;
}

export interface A2ASendOptions {
  /** The `context` of an earlier reply, to continue its conversation. */
  context?: string;
  /** The `task` of a reply that needs input, to answer it. */
  task?: string;
  /** Further parts, such as files. */
  parts?: A2APart[];
  metadata?: Record<string, unknown>;
  /** The limit for the whole call, after which the remote task is cancelled. Default: 1 hour. */
  timeout?: Duration;
}

/** An agent in any cluster or product. Cancelling a call cancels its remote task. */
export class A2AAgent {
  readonly #peer: PeerAddress;
  readonly #pollMs: number;

  /** The agent has its card below `url`, at `.well-known/agent-card.json`. */
  constructor(url: string, options: A2AOptions = {}) {
    this.#peer = new PeerAddress(url, options);
    this.#pollMs = Math.min(positive("poll", options.poll ?? "30s"), POLL_MS_MAX);
    notePeer(this.#peer);
  }

  /** Sends text, or any other JSON value as data, once. Returns the agent's result or question, or rejects with `A2AError`. */
  send(body: unknown, { context, task, parts = [], metadata, timeout }: A2ASendOptions = {}): Pending<A2AReply> {
    const first = body === undefined || body === null ? [] : [typeof body === "string" ? { text: body } : { data: body }];
    if (first.length + parts.length === 0) throw new UsageError("the message is empty; give a body or `parts`");
    if (context !== undefined) checkId("context", context);
    if (task !== undefined) checkId("task", task);
    const content = plain({ parts: [...first, ...parts], contextId: context, taskId: task, metadata }, "message");
    const bytes = jsonBytes(content);
    if (bytes > BODY_BYTES_MAX) throw new UsageError(`the message has ${bytes} bytes; send data above 8 MiB as a URL`);
    return this.#call({ send: content }, task, timeout, (call) => call.reply(content as unknown as MessageContent));
  }

  /** Waits for a task's result, while someone else answers its questions. */
  wait(task: string | undefined, { timeout }: Pick<A2ASendOptions, "timeout"> = {}): Pending<A2AReply> {
    return this.#call({ wait: checkId("task", task) }, task, timeout, (call) => call.reply());
  }

  /** Cancels a task. Returns false if it has finished otherwise, or has not stopped after 20 seconds. */
  cancel(task: string | undefined): Pending<boolean> {
    return this.#call({ cancel: checkId("task", task) }, task, CANCEL_MS, (call) => call.cancel());
  }

  #call<T>(inputs: object, task: string | undefined, timeout: Duration = "1h", run: (call: DurableCall) => Promise<T>): Pending<T> {
    const [{ session }, peer, timeoutMs] = [currentScope(), this.#peer, positive("timeout", timeout)];
    if (!session.hasTurns) throw new UsageError("calling an A2A agent needs a newer Prism; upgrade all servers and nodes");
    const { peers: network = realNetwork, log } = session.environment;
    const attempts = new CallAttempts({ network, peer, timeoutMs, pollMs: this.#pollMs, log });
    const call = new DurableCall(session, attempts, peer, task);
    const hashed = digest({ ...inputs, url: peer.url, endpoint: peer.endpoint ?? null });
    const result: Pending<T> = fiber(`a2a:${hashed.slice(0, 12)}`, () => {
      // The loser of a race would otherwise hold up the end of its turn until the call's timeout.
      currentScope().beforeStash = () => void (demandFor(result).wanted || result.cancel());
      return run(call);
    });
    return result;
  }
}

function checkId(name: string, value: unknown): string {
  if (typeof value === "string" && value) return value;
  throw new UsageError(`invalid ${name} ${String(value)}; use the \`${name}\` of an earlier reply`);
}

function positive(name: string, duration: Duration): number {
  if (milliseconds(duration) === 0) throw new UsageError(`invalid ${name} ${duration}; use a duration above 0`);
  return milliseconds(duration);
}
