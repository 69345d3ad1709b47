// Steps: functions whose results the journal records.

import type { StepContext } from "./attempt.ts";
import { type Duration, milliseconds, span } from "./duration.ts";
import { UsageError } from "./errors.ts";
import { LocalStep } from "./local.ts";
import type { Pending } from "./pending.ts";
import { define, defined, perform } from "./perform.ts";
import { type Scope, currentScope } from "./scope.ts";
import { decode, digest, encode, plain } from "./values.ts";

// Prism masks secrets in the text before it keeps the first 200 bytes.
const PREVIEW_CHARS = 16 << 10;
const OPTIONS = ["onCrash", "maxAttempts", "onExhausted", "backoff", "timeout", "retryOn", "writes", "preview", "fixedName"];

export interface StepOptions {
  /** If the process dies during the step, `park` the agent (default) or `retry` with the same effect key. */
  onCrash?: "park" | "retry";
  /** Default: 3. */
  maxAttempts?: number;
  /** After the last attempt, `park` the agent or `raise` `StepFailed`. Default: `raise` in `onMessage`, and otherwise `park`. */
  onExhausted?: "park" | "raise";
  /** The delay between attempts. By default it starts at 0.5 seconds and doubles up to 30. */
  backoff?: { initial?: Duration; max?: Duration; factor?: number };
  /** The limit for one attempt, which is repeated only with `onCrash: "retry"`. It aborts the step's `signal`. */
  timeout?: Duration;
  /** Whether an error causes another attempt. Others reach the caller as `StepFailed`. Default: all do. */
  retryOn?: (error: unknown) => boolean;
  /** Whether the step changes the agent's directory. Such steps run one at a time. Default: detected. */
  writes?: boolean;
  /** Whether the journal shows the start of the arguments. Default: true. */
  preview?: boolean;
  /** Leave the digest of the arguments out of the step's name. Other arguments then park the agent. */
  fixedName?: boolean;
}

/**
 * Returns a function that records the result of each call, so that a replay returns it without running `body`.
 * Define steps at the top level of a module.
 *
 * A call is identified by `name` and its arguments. `body` gets a copy of them, and the caller a copy of the result.
 */
export function step<Args extends unknown[], Result>(
  name: string,
  body: (...args: Args) => Result,
  options: StepOptions = {},
): (...args: Args) => Pending<Awaited<Result>> {
  if (typeof name !== "string" || !name || typeof body !== "function") {
    throw new UsageError('step takes a name and a function, as in step("fetch", async (url) => ...)');
  }
  const record = recorder(name, options);
  return (...args) => {
    const scope = currentScope();
    // An omitted argument and `undefined` are the same call.
    const given = encode(args.slice(0, args.findLastIndex((arg) => arg !== undefined) + 1), `${name}: arguments`);
    const preview = () => JSON.stringify(given).slice(1, -1);
    return record(scope, { input: digest(given), preview, code: body }, () => body(...(decode(given) as Args)));
  };
}

/** One call of a step. `input` is the digest that identifies it. */
interface StepCall {
  input: string;
  preview: () => string;
  /** The program's function, whose variables may hold objects that it puts into an actor's state. */
  code?: unknown;
}

type Recorder = <Result>(scope: Scope, call: StepCall, body: () => Result) => Pending<Awaited<Result>>;

/** Checks a step's options, and returns a function that records its calls. Only the program's code can reach an actor's state. */
export function recorder(name: string, options: StepOptions, { runsProgram = true } = {}): Recorder {
  const unknown = Object.keys(options).find((option) => !OPTIONS.includes(option));
  if (unknown) throw new UsageError(`step ${name} has no option ${unknown}; use one of ${OPTIONS.join(", ")}`);
  const { backoff, timeout, retryOn, writes, onExhausted, preview = true, fixedName = false } = options;
  const timeoutMs = timeout === undefined ? undefined : milliseconds(timeout);
  const policy = {
    on_crash: options.onCrash,
    max_attempts: options.maxAttempts,
    backoff: backoff && { initial: span(backoff.initial), max: span(backoff.max), factor: backoff.factor },
    timeout: span(timeout),
  };
  // JSON would turn `Infinity` and `NaN` into null, which selects the default.
  plain({ maxAttempts: options.maxAttempts, backoff }, `${name}: options`);
  define(name, fixedName);
  return (scope, call, body) => {
    if (writes) scope.checkCanSave(`step ${name}`);
    const identity = scope.identify(name, call.input, fixedName ? name : undefined);
    const replayed = scope.session.history.sequences.has(identity.name);
    const request = {
      ...identity,
      ...policy,
      on_exhausted: onExhausted ?? scope.onExhausted,
      input: call.input,
      // A replayed step need not wait for other writers.
      writes: replayed && writes ? false : writes,
      preview: preview && !replayed ? call.preview().slice(0, PREVIEW_CHARS).toWellFormed() : "",
      defined: defined(scope, identity.name),
    };
    const run = async () => encode(await body(), "result");
    const edits = runsProgram ? scope.turn?.edits : undefined;
    edits?.noteFunction(identity.name, call.code);
    return perform(new LocalStep(scope, { request, body: run, timeoutMs, retryOn, edits }), (result) => {
      edits?.restore(scope, identity.name, result);
      return decode(result) as never;
    });
  };
}

/** Returns the attempt of the step that the calling code runs in. */
export function currentStep(): StepContext {
  const { attempt } = currentScope();
  if (!attempt) throw new UsageError("no step is running; move this call into a function that you gave to `step`");
  return attempt;
}
