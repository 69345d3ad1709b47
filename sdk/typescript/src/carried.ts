// Keeps the outcomes of tool calls that a failed turn has run, and that the history may still list as pending.
//
// A call is carried over if no model requested it in the turn that runs it, as when it waited for an approval.

import { AsyncLocalStorage } from "node:async_hooks";

import { ApiError, StepCancelled, StepFailed, UsageError, ValueError, causes } from "./errors.ts";
import { type CallsUpdate, PendingCalls } from "./pending-calls.ts";
import { type Json, digest, jsonBytes } from "./values.ts";
import type { StepOutcome } from "./wire.ts";

// Stashes hold this key.
const STATE_KEY = "toolCalls";
const CALLS_MAX = 100;
const RESULT_BYTES_MAX = 1 << 20;
const TOTAL_BYTES_MAX = 4 << 20;
const SMALL_RESULT_BYTES = 4 << 10;
const OUTCOME_LOST = "OutcomeLost";
export const INTERRUPTED = {
  code: "step_failed",
  message: "the call was cancelled while it ran, and may have taken effect",
  kind: OUTCOME_LOST,
};
const TOO_LARGE = { code: "step_failed", message: "the call has run, but its result was too large to keep", kind: "ResultTooLarge" };
const SKIPPED = {
  code: "step_failed",
  message: "the call was not run now, because it may have run in a turn that an operator skipped; check before requesting it again",
  kind: "TurnSkipped",
};
// Prism raises these, possibly after the call's effect. A timeout has no kind.
const PRISM_KINDS = [undefined, ApiError.name, UsageError.name, ValueError.name];

export interface ToolCall {
  tool: string;
  id: string;
  input: string;
}

interface KeptCall {
  call: string;
  input: string;
  steps: Record<string, StepOutcome>;
}

/** The outcomes of one tool call's steps. */
interface CallMemo {
  recall(name: string): StepOutcome | undefined;
  remember(step: StepOutcome): void;
}

const storage = new AsyncLocalStorage<CallMemo>();

/** Returns the memo of the carried-over call that the calling code runs in. */
export function callMemo(): CallMemo | undefined {
  return storage.getStore();
}

export class CarriedCalls {
  #kept: KeptCall[];
  #ran: KeptCall[] = [];
  readonly #requested = new Set<string>();
  readonly #pending: PendingCalls;

  constructor(stash: Json | undefined, lastTurn: number) {
    this.#pending = new PendingCalls(stash, lastTurn);
    this.#kept = (stash as Record<string, KeptCall[]> | undefined)?.[STATE_KEY] ?? [];
  }

  /** Notes a call that a model has requested in this turn. */
  request(tool: string, id: string): void {
    const call = callKey(tool, id);
    this.#requested.add(call);
    this.#pending.request(call);
  }

  get hasKept(): boolean {
    return this.#kept.length > 0;
  }

  /** Returns the kept steps of a call that this turn has neither run nor seen requested. */
  unclaimed(tool: string, id: string): KeptCall["steps"] | undefined {
    const call = callKey(tool, id);
    if (this.#requested.has(call)) return undefined;
    const steps = this.#kept.findLast((entry) => entry.call === call && !this.#hasRun(entry))?.steps ?? {};
    // The errors for a skipped turn do not show that the call has run.
    return Object.values(steps).some(({ error }) => error?.kind !== SKIPPED.kind) ? steps : undefined;
  }

  /** Returns whether an operator skipped a turn while the call was pending. */
  mayHaveRun(tool: string, id: string): boolean {
    return this.#pending.mayHaveRun(callKey(tool, id));
  }

  #hasRun(entry: KeptCall): boolean {
    return this.#ran.some((other) => isSame(other, entry));
  }

  /** Runs a tool call, whose steps start with `prefix` and get the outcomes that they had in a failed turn. */
  async run(prefix: string, { tool, id, input }: ToolCall, body: () => unknown): Promise<unknown> {
    const call = callKey(tool, id);
    const mayHaveRun = this.#pending.mayHaveRun(call);
    this.#pending.finish(call);
    if (this.#requested.has(call) || callMemo()) return body();
    const entry: KeptCall = { call, input: digest(input), steps: {} };
    const kept = this.#kept.find((other) => isSame(other, entry))?.steps ?? {};
    entry.steps = { ...kept, ...this.#ran.find((other) => isSame(other, entry))?.steps };
    this.#ran = [...this.#ran.filter((other) => !isSame(other, entry)), entry];
    const running = new Set<string>();
    const remember = ({ name, state, result, error }: StepOutcome) => {
      if (state !== "COMPLETED" && state !== "FAILED") return;
      running.delete(name);
      const outcome = limited({ name, state, result, error }, RESULT_BYTES_MAX);
      entry.steps[name.slice(prefix.length)] = JSON.parse(JSON.stringify(outcome)) as StepOutcome;
    };
    const recall = (name: string): StepOutcome | undefined => {
      const step = kept[name.slice(prefix.length)];
      if (step) return { ...structuredClone(step), name };
      if (mayHaveRun) return { name, state: "FAILED", error: SKIPPED };
      running.add(name);
      return undefined;
    };
    try {
      return await storage.run({ recall, remember }, body);
    } catch (error) {
      // Without an outcome, these steps would run again.
      if (error instanceof StepCancelled) for (const name of running) remember({ name, state: "FAILED", error: INTERRUPTED });
      throw error;
    }
  }

  /** Replaces the outcomes of the steps that have ended the turn, or they would end every later one. */
  noteFailure(error: unknown): void {
    const fatal = causes(error).flatMap((cause) => (cause instanceof StepFailed ? [cause.step] : []));
    for (const entry of this.#ran) {
      const steps = Object.entries(entry.steps).map(([key, step]) => [key, fatal.includes(step.name) ? afterFatal(step) : step] as const);
      entry.steps = Object.fromEntries(steps.filter(([, step]) => step)) as KeptCall["steps"];
    }
  }

  /** Returns the additions to the stash that ends the turn. A method can fail before it updates its history. */
  update(turn: number, rollsBack: boolean, hasFailed = rollsBack): CallsUpdate {
    const pending = this.#pending.update(turn, rollsBack);
    const unused = this.#kept.filter((entry) => !this.#hasRun(entry));
    const kept = hasFailed
      ? withinLimits([...unused, ...this.#ran.filter(({ steps }) => Object.keys(steps).length > 0)])
      : unused.filter(({ call }) => !this.#requested.has(call));
    const [path, value] = [[STATE_KEY], kept as unknown as Json];
    const isUnchanged = kept.length === this.#kept.length && kept.every((entry, at) => entry === this.#kept[at]);
    return {
      fields: kept.length > 0 ? { ...pending.fields, [STATE_KEY]: value } : pending.fields,
      changes: isUnchanged ? pending.changes : [...pending.changes, kept.length > 0 ? { path, value } : { path, delete: true }],
      commit: () => {
        [this.#kept, this.#ran] = [kept, []];
        this.#requested.clear();
        pending.commit();
      },
    };
  }
}

/** Drops old results before whole calls, because a call that is not kept runs again. */
function withinLimits(all: KeptCall[]): KeptCall[] {
  const calls = all.slice(-CALLS_MAX);
  for (const [index, call] of calls.entries()) {
    if (jsonBytes(calls) <= TOTAL_BYTES_MAX) return calls;
    const steps = Object.entries(call.steps).map(([key, step]) => [key, limited(step, SMALL_RESULT_BYTES)] as const);
    calls[index] = { ...call, steps: Object.fromEntries(steps) };
  }
  while (jsonBytes(calls) > TOTAL_BYTES_MAX) calls.shift();
  return calls;
}

function limited(step: StepOutcome, bytesMax: number): StepOutcome {
  return jsonBytes(step) <= bytesMax ? step : { name: step.name, state: "FAILED", error: TOO_LARGE };
}

/** A step runs again after its own error. After an error of Prism, it gets one that goes to the model. */
function afterFatal(step: StepOutcome): StepOutcome | undefined {
  const { kind, message = "" } = step.error ?? {};
  if (kind === OUTCOME_LOST || kind === TOO_LARGE.kind) return step;
  if (!PRISM_KINDS.includes(kind ?? undefined)) return undefined;
  const lost = `the call has run and may have taken effect, but has no result: ${message}`;
  return { ...step, error: { code: "step_failed", message: lost, kind: OUTCOME_LOST } };
}

/** Identifies a call. Some providers number the calls of each response from the start. */
function callKey(tool: string, id: string): string {
  return digest([tool, id]);
}

function isSame(one: KeptCall, other: KeptCall): boolean {
  return one.call === other.call && one.input === other.input;
}
