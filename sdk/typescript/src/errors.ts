// The errors of the SDK.

/** The base class of the SDK's errors. */
export class PrismError extends Error {
  override name = "PrismError";
}

/** The program uses the SDK in a way that cannot work or cannot be replayed. */
export class UsageError extends PrismError {
  override name = "UsageError";
}

/** A value would not come back unchanged. `path` locates it, as in `result.items[2]`. */
export class ValueError extends UsageError {
  override name = "ValueError";
  readonly path: string;

  constructor(path: string, problem: string) {
    super(`${path} ${problem}`);
    this.path = path;
  }
}

/** Prism refused a request and recorded nothing. `reason` is machine-readable, such as `mailbox_full`. */
export class ApiError extends PrismError {
  override name = "ApiError";
  readonly reason: string;

  /** `cause` is more specific than `reason`, if the server gave one. */
  constructor(reason: string, message: string, cause?: string) {
    super(`${message} (${reason})`, cause ? { cause } : undefined);
    this.reason = reason;
  }
}

/** The journal records an error for a step. Every replay throws it again. */
export class StepFailed extends PrismError {
  override name = "StepFailed";
  readonly step: string;
  readonly code: string;
  /** The name of the error that failed the step, such as `RangeError`, or the code of a plain `Error`, such as `ENOENT`. */
  readonly kind: string | undefined;
  /** The recorded error, without the step's name. */
  readonly detail: string;

  constructor(step: string, code: string, message: string, kind?: string) {
    super(`step ${step} failed: ${message}`);
    this.step = step;
    this.code = code;
    this.kind = kind;
    this.detail = message;
  }
}

/** A step or action reached its timeout. */
export class StepTimeout extends StepFailed {
  override name = "StepTimeout";

  constructor(step: string, message: string) {
    super(step, "timeout", message);
  }
}

/** The program cancelled the step or its fiber. */
export class StepCancelled extends StepFailed {
  override name = "StepCancelled";

  constructor(step: string, message = "the program cancelled it") {
    super(step, "step_cancelled", message);
  }
}

/** Adopting a fork would lose the actor's own work, or a step needs the files after `adopt`. */
export class AdoptionConflict extends StepFailed {
  override name = "AdoptionConflict";

  constructor(step: string, message: string) {
    super(step, "adoption_conflict", message);
  }
}

/** Throw this in a step to fail it without another attempt. The caller gets `StepFailed`. */
export class PermanentError extends PrismError {
  override name = "PermanentError";
}

/** The agent was cancelled. Only steps inside `cleanup` can still run. */
export class Cancelled extends PrismError {
  override name = "Cancelled";
}

/** Another process replaced this one, or the agent was parked. Only `run` rejects with it. */
export class Stopped extends PrismError {
  override name = "Stopped";
}

/** Returns the code that Node.js and many libraries give an error, such as `ENOENT`. */
function codeOf(error: unknown): string | undefined {
  const hasCode = error instanceof Error && !(error instanceof PrismError) && "code" in error;
  return hasCode && typeof error.code === "string" && error.code ? error.code : undefined;
}

/** Returns the name of an error, or of its class if it has not set one. A plain `Error` is known by its code. */
export function kindOf(error: unknown): string {
  if (!(error instanceof Error)) return "Error";
  const name = error.name === "Error" ? error.constructor.name || error.name : error.name;
  return name === "Error" ? (codeOf(error) ?? name) : name;
}

/**
 * Returns an error's name, code and message, bounded and valid as UTF-8.
 * Of its causes it gives only names and codes, because the text can reach outside callers.
 */
export function describe(error: unknown): string {
  const { inspect } = process.getBuiltinModule("node:util");
  const message = error instanceof Error ? error.message : typeof error === "string" ? error : inspect(error);
  const inner = [...new Set(causes(error).slice(1).map(labelOf))].join(", ");
  return `${labelOf(error)}: ${message}${inner && ` (caused by ${inner})`}`.slice(0, 4096).toWellFormed();
}

function labelOf(error: unknown): string {
  const [kind, code] = [kindOf(error), codeOf(error)];
  return code && code !== kind ? `${kind} [${code}]` : kind;
}

/** Lists an error with its causes. */
export function causes(error: unknown): unknown[] {
  const found = new Set([error]);
  for (const next of found) {
    if (found.size > 100) break;
    if (next instanceof Error && next.cause) found.add(next.cause);
    if (next instanceof AggregateError) for (const inner of next.errors) found.add(inner);
  }
  return [...found];
}

/** Handles a rejection that needs no handling. */
export function ignore(): undefined {
  return undefined;
}
