// One call of the library, such as `generateText`, whose steps share a fiber.

import { createHash } from "node:crypto";

import type { Attempt } from "../attempt.ts";
import type { CarriedCalls, ToolCall } from "../carried.ts";
import { UsageError } from "../errors.ts";
import { define } from "../perform.ts";
import { type Scope, currentScope } from "../scope.ts";
import { type StepOptions, recorder } from "../steps.ts";
import { digest } from "../values.ts";
import { type PromptMessage, correctDenials } from "./denials.ts";
import { RequestFailure, rebuiltRequestError, retryAfter } from "./failures.ts";
import { toolAttempts } from "./hosted.ts";

// With the default backoff, these attempts span two minutes.
const ATTEMPTS = 10;

// Otherwise Prism would take these for removed functions until their first call.
for (const label of ["model", "download"]) define(label, false);

/** The options that the adapter reads. Their types differ between versions of the library. */
export interface CallOptions {
  prompt?: unknown;
  messages?: unknown;
  maxRetries?: number;
  [option: string]: unknown;
}

export interface Request<Result> {
  label: "model" | "download";
  preview: string;
  /** The caller's signal, after whose abort no attempt follows. */
  signal: AbortSignal | undefined;
  /** The policies of the tools with effects that the provider may call during the request. */
  hosted?: StepOptions[];
  /** Calls `accepted` once the provider has begun to respond. */
  send: (attempt: Attempt, signal: AbortSignal, accepted: () => void) => PromiseLike<Result>;
}

export class Run {
  readonly scope: Scope;
  /** The options that `withPolicy` gave to the call's tools, by name. */
  readonly toolPolicies = new Map<string, StepOptions>();
  /** The names of the tools that have `toModelOutput`. */
  readonly filteredTools = new Set<string>();
  maxRetries: number | undefined;
  /** An error that must reach the program, although the library would continue after it. */
  failure: { error: unknown } | undefined;
  #ids = 0;

  /** The fiber is named after the input, so that parallel calls find their own steps in whatever order they start. */
  constructor(label: string, options: CallOptions) {
    const parent = currentScope();
    const input = digest(JSON.stringify(inputOf(options), hashingBytes));
    this.scope = parent.child(parent.identify(label, input).name);
  }

  throwIfFailed(): void {
    if (this.failure) throw this.failure.error;
  }

  /** The calls of the actor's turn. A replay skips the code inside a step, so that code has none. */
  get #carried(): CarriedCalls | undefined {
    return this.scope.attempt ? undefined : this.scope.turn?.carried;
  }

  /** Returns a request's options, with a prompt in which no denial hides an earlier run of its call. */
  withCorrectedDenials<Options extends { prompt?: PromptMessage[] | string }>(options: Options): Options {
    const [{ prompt }, calls] = [options, this.#carried];
    return calls && Array.isArray(prompt) ? { ...options, prompt: correctDenials(prompt, calls, this.filteredTools) } : options;
  }

  /** Notes the tool calls among the parts of a model's response. */
  noteRequests(parts: object[] = []): void {
    type Part = { type: string; toolName: string; toolCallId: string; providerExecuted?: boolean };
    for (const { type, toolName, toolCallId, providerExecuted } of parts as Part[]) {
      if (type === "tool-call" && !providerExecuted) this.#carried?.request(toolName, toolCallId);
    }
  }

  /** Runs a tool call. If a failed turn has already run it, its steps get the outcomes that they had then. */
  toolCall(call: ToolCall, body: () => unknown): unknown {
    return this.#carried ? this.#carried.run(this.scope.prefix, call, body) : body();
  }

  /** Returns an ID that is the same in a replay. */
  readonly generateId = (): string => {
    const { namespace, name } = this.scope.session.started;
    return `aitxt-${digest([namespace, name, this.scope.path, this.#ids++]).slice(0, 24)}`;
  };

  /** Sends a request in a step, whose attempts replace the library's retries. */
  async request<Result>({ label, preview, signal, hosted = [], send }: Request<Result>): Promise<Result> {
    this.throwIfFailed();
    const { maxRetries = ATTEMPTS - 1 } = this;
    if (!Number.isSafeInteger(maxRetries) || maxRetries < 0) throw new UsageError(`invalid maxRetries ${maxRetries}; use a count from 0`);
    let [hasToolAttempts, wasAccepted] = [true, false];
    // A rate limit comes before any tool call, unless it interrupts a stream.
    const retryOn = (error: unknown) =>
      error instanceof RequestFailure && error.transient && (hasToolAttempts || (error.status === 429 && !wasAccepted));
    const onCrash = hosted.every((policy) => policy.onCrash === "retry") ? "retry" : "park";
    const record = recorder(label, { onCrash, writes: false, maxAttempts: maxRetries + 1, retryOn }, { runsProgram: false });
    const body = async () => {
      const attempt = currentScope().attempt as Attempt;
      hasToolAttempts = hosted.every((policy) => attempt.attempt < toolAttempts(policy));
      wasAccepted = false;
      try {
        return await send(attempt, signal ? AbortSignal.any([signal, attempt.signal]) : attempt.signal, () => (wasAccepted = true));
      } catch (error) {
        attempt.retryAfter = retryAfter(error);
        throw new RequestFailure(error, signal?.aborted ?? false);
      }
    };
    try {
      // The request is not part of the name, because instructions often contain the time.
      return await record(this.scope, { input: digest(label), preview: () => preview }, body);
    } catch (error) {
      throw rebuiltRequestError(error);
    }
  }
}

/** Selects the last user message, whose size does not grow with the conversation. */
function inputOf({ prompt, messages = prompt, value, values, query }: CallOptions): unknown {
  if (!Array.isArray(messages)) return [messages, value, values, query];
  return (messages as { role?: string; content?: unknown }[]).findLast((message) => message.role === "user")?.content ?? null;
}

function hashingBytes(this: Record<string, unknown>, key: string, json: unknown): unknown {
  const value = this[key] instanceof ArrayBuffer ? new Uint8Array(this[key]) : this[key];
  return value instanceof Uint8Array ? createHash("sha256").update(value).digest("hex") : json;
}
