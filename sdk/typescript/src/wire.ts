// The replies of the program API.

import { AdoptionConflict, Cancelled, StepCancelled, StepFailed, StepTimeout } from "./errors.ts";
import type { Json } from "./values.ts";

export type StepState = "RUNNING" | "WAITING" | "RETRYING" | "COMPLETED" | "FAILED" | "UNKNOWN" | "CANCELLED";

export interface StepView {
  name: string;
  kind: string;
  state: StepState;
  attempt: number;
  effect_key: string;
  result?: Json;
  error?: { code: string; message: string; kind?: string };
  started: number;
  finished?: number;
  sequence?: number;
}

export type StepOutcome = Pick<StepView, "name" | "state" | "result" | "error">;

export interface Stash {
  number: number;
  state: Json;
  /** `Scope.kept`, if this process has made the stash. */
  kept?: number;
}

export interface StartReply {
  name: string;
  namespace: string;
  fence: number;
  input: Json;
  cancelled: boolean;
  stashes: Record<string, Stash>;
  open_steps: StepView[];
  features?: string[];
  history?: { name: string; sequence: number; cancelled: boolean; skippable: boolean }[];
  queries?: string[];
  outside_work?: (OutsideWork & { key: string })[];
}

/** Unfinished work outside Prism. */
export interface OutsideWork {
  note: string;
  /** The fiber of the step that last reported the work. */
  fiber: string;
}

/** Reports the start of outside work, or without a description its end. */
export interface OutsideWorkReport {
  key: string;
  description?: string;
  note?: string;
}

/** How an actor's turn ended. */
export type TurnOutcome = { result: Json; changed_state?: true } | { error: { message: string; kind: string } };

export interface Usage {
  tokens?: number;
  cost?: number;
}

/** The most step names in one request. */
export const NAMES_MAX = 1000;

export function isFinished(step: StepView): boolean {
  return step.state === "COMPLETED" || step.state === "FAILED" || step.state === "CANCELLED";
}

/** Whether the program cancelled the step, as opposed to someone cancelling the agent. */
export function isWithdrawn(step: StepOutcome): boolean {
  return step.state === "CANCELLED" && step.error?.code === "step_cancelled";
}

/** Returns the result of a finished step, or throws its error. */
export function resultOf(step: StepOutcome): Json {
  if (step.state === "COMPLETED") return step.result ?? null;
  if (isWithdrawn(step)) throw new StepCancelled(step.name);
  const { code = "step_failed", message = "", kind } = step.error ?? {};
  if (step.state === "CANCELLED") throw new Cancelled(message);
  if (code === "adoption_conflict") throw new AdoptionConflict(step.name, message);
  throw code === "timeout" ? new StepTimeout(step.name, message) : new StepFailed(step.name, code, message, kind);
}
