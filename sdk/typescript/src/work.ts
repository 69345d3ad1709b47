// Sleeps, approvals, commands, jobs and sweeps.

import { type ActionOptions, type WaitOptions, action, actionCall, unchanged } from "./action.ts";
import { type Duration, milliseconds, span } from "./duration.ts";
import { UsageError, ignore } from "./errors.ts";
import type { Pending } from "./pending.ts";
import { perform } from "./perform.ts";
import { currentScope } from "./scope.ts";
import type { StepOptions } from "./steps.ts";
import { plain } from "./values.ts";

/** Waits for a duration. Unlike `setTimeout`, it needs no process and survives restarts. */
export function sleep(duration: Duration, options: Omit<WaitOptions, "timeout"> = {}): Pending<void> {
  return action("sleep", { for: `${milliseconds(duration)}ms` }, options, ignore);
}

/** Waits until a time, which must be the same on a replay. A number is in Unix milliseconds. */
export function sleepUntil(time: Date | number, options: Omit<WaitOptions, "timeout"> = {}): Pending<void> {
  return action("sleep", { until: Math.ceil(Number(time)) }, options, ignore);
}

/** A person's decision. */
export interface Approval {
  id: string;
  approved: boolean;
  outcome: "approved" | "denied" | "expired";
  by: string | null;
  comment: string | null;
}

/** Waits for an answer from `prismctl agent approve` or the dashboard. At its `timeout`, the request expires. */
export function approval(prompt: string, options: WaitOptions & { details?: unknown } = {}): Pending<Approval> {
  const decode = (answer: Omit<Approval, "approved">) => ({ ...answer, approved: answer.outcome === "approved" });
  return action("approval", { prompt, details: options.details }, options, decode);
}

export interface CommandOptions extends ActionOptions, Pick<StepOptions, "onCrash" | "maxAttempts"> {
  env?: Record<string, string>;
  cwd?: string;
  /** Kill the command after this long. Its result then has `timedOut`. */
  timeout?: Duration;
  /** Whether the command changes the agent's files. Such commands run one at a time. Default: true. */
  writes?: boolean;
  /** Whether the command can call Prism as the agent. Default: true. */
  socket?: boolean;
}

/** How a command ended, with the last 256 KiB of each output. */
export interface CommandResult {
  exitCode: number;
  stdout: string;
  stderr: string;
  timedOut: boolean;
  truncated: boolean;
}

/** Runs a program in the agent's sandbox. A non-zero exit code is a result, not an error. */
export function command(argv: readonly string[], options: CommandOptions = {}): Pending<CommandResult> {
  if (typeof argv === "string") throw new UsageError('argv must be an array; for a shell command, use ["sh", "-c", TEXT]');
  const [scope, { name, env, cwd, socket, writes = true }] = [currentScope(), options];
  if (writes) scope.checkCanSave("a command");
  plain({ maxAttempts: options.maxAttempts }, "command: options");
  const policy = { on_crash: options.onCrash, max_attempts: options.maxAttempts, writes };
  return perform(actionCall(scope, "command", { argv, env, cwd, socket, timeout: span(options.timeout) }, { name }, policy), (result) => {
    const { exit_code, timed_out, ...output } = result as unknown as CommandResult & { exit_code: number; timed_out: boolean };
    return { ...output, exitCode: exit_code, timedOut: timed_out };
  });
}

/** A completed job. */
export interface JobResult<Result = unknown> {
  id: string;
  state: string;
  /** One entry for each task, or `null` if they are too large. */
  results: Result[] | null;
  truncated?: boolean;
}

/** A completed sweep. */
export interface SweepResult extends JobResult {
  best: unknown;
  aggregate: unknown;
}

/** Submits a job spec and waits for the job. Rejects with `StepFailed` unless it completes. */
export function runJob<Result = unknown>(spec: Record<string, unknown>, options: WaitOptions = {}): Pending<JobResult<Result>> {
  return action("job", spec, options, unchanged<JobResult<Result>>);
}

/** Submits a sweep spec and waits for the sweep. Rejects with `StepFailed` unless it completes. */
export function runSweep(spec: Record<string, unknown>, options: WaitOptions = {}): Pending<SweepResult> {
  return action("sweep", spec, options, unchanged<SweepResult>);
}
