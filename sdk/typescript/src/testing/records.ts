// The records of the model that stands in for a server.

import type { Entry } from "../program.ts";
import type { Json } from "../values.ts";
import { type Stash, type StepView, isFinished } from "../wire.ts";
import type { ForkPoint } from "./forks.ts";
import type { Run } from "./run.ts";

const STEPS_MAX = 10_000;

export type AgentState = "WAITING" | "PARKED" | "CANCELLING" | "COMPLETED" | "FAILED" | "CANCELLED";

/** An error response of the program API. */
export class Refusal extends Error {
  readonly reason: string;

  constructor(reason: string, message: string) {
    super(message);
    this.reason = reason;
  }
}

/** The fields of all actions. Each has a few of them. */
export interface ActionFields {
  for?: string | number;
  until?: number;
  to: string;
  subject?: string;
  body: Json;
  topic: string;
  method: string;
  call: string;
  result?: Json;
  error?: string;
  prompt: string;
  details?: Json;
  name: string;
  entry?: string;
  input?: Json;
  budget?: object;
  agent: string;
  fork: string;
  state?: boolean;
  overwrite_files?: boolean;
  every: string | null;
  key: string;
  value?: Json;
  if_version?: number;
  after_version: number;
  timeout?: string;
}

export interface StepRequest {
  name: string;
  input?: string;
  stash: number;
  cleanup: boolean;
  token?: string;
  on_crash?: "park" | "retry";
  max_attempts?: number;
  on_exhausted?: "park" | "raise";
  backoff?: { initial?: string; max?: string; factor?: number };
  timeout?: string;
  writes?: boolean;
  skippable?: boolean;
  patch?: boolean;
  turn?: boolean;
}

/** A finished turn of an actor. */
export interface RecordedTurn {
  number: number;
  state: "COMPLETED" | "FAILED";
  body: unknown;
  result: unknown;
  error: string | undefined;
  /** The labels of its steps. */
  steps: string[];
}

export interface Mail {
  id: string;
  from: string | null;
  subject: string | null;
  body: Json;
  call?: string;
}

export interface StepRecord extends StepView {
  request: StepRequest;
  action: ActionFields;
  /** The digest of the input and action. A placeholder has none. */
  identity: string | undefined;
  /** The number of upgrades before the step was recorded. */
  epoch: number;
  /** The agent's sequence number when the step began. */
  began: number;
  skippable: boolean;
  usedAttempts: number;
  due?: number;
  /** Why the step needs an operator's decision. */
  blocked?: string;
  stream: string;
  message?: Mail;
}

export type Outcome = { result: Json } | { error: NonNullable<StepView["error"]> };

export class AgentRecord {
  readonly name: string;
  readonly input: Json;
  readonly parent: AgentRecord | undefined;
  readonly steps = new Map<string, StepRecord>();
  readonly stashes = new Map<string, Stash>();
  /** The unfinished work outside Prism, by key. */
  readonly outsideWork = new Map<string, { key: string; description: string; note: string; fiber: string }>();
  readonly topics = new Set<string>();
  readonly timers = new Map<string, { every: number; due: number }>();
  readonly usage = { tokens: 0, cost: 0 };
  readonly logs: string[] = [];
  readonly turns: RecordedTurn[] = [];
  /** The results of the added steps that an operator has skipped, by their shapes. */
  readonly skipped = new Map<string, Json | undefined>();
  readonly points = new Map<number, ForkPoint>();
  isFork = false;
  /** A fork continues the numbers of its original's turns. */
  turnsBefore = 0;
  /** The forks that the open turn has created, and the one that it has adopted. */
  turnForks: AgentRecord[] = [];
  adoption: { fork: AgentRecord; state: boolean; overwritesFiles: boolean } | undefined;
  /** In a program's fork, the digest of the files that it started with. */
  baseFiles: string | undefined;
  entry: Entry;
  /** The next code, until the open turn ends. */
  upgrade: Entry | undefined;
  /** The `receive` whose message starts the current or next turn. */
  turnStep: StepRecord | undefined;
  /** The step that an upgrade added to an old turn, if it parked the agent. */
  addedStep: string | undefined;
  stepsMax = STEPS_MAX;
  type: string | undefined;
  key: string | undefined;
  mailbox: Mail[] = [];
  queries: string[] = [];
  state: AgentState = "WAITING";
  reason: string | undefined;
  error: string | undefined;
  /** The error that failed the agent. */
  cause: unknown;
  result: Json = null;
  /** The end of a cancelled agent's grace period. */
  due: number | undefined;
  fence = 0;
  epoch = 0;
  sequence = 0;
  run: Run | undefined;
  /** The last saved version of the directory. */
  saved: string;

  constructor(name: string, entry: Entry, input: Json, saved: string, parent?: AgentRecord) {
    this.name = name;
    this.entry = entry;
    this.input = input;
    this.saved = saved;
    this.parent = parent;
    this.type = parent?.type;
    this.key = parent?.key;
  }

  get lastTurn(): number {
    return this.turnsBefore + this.turns.length;
  }

  get finished(): boolean {
    return this.state === "COMPLETED" || this.state === "FAILED" || this.state === "CANCELLED";
  }

  /** A failed agent keeps its mail until it is resumed. */
  get takesMail(): boolean {
    return !this.finished || (this.state === "FAILED" && (this.parent?.takesMail ?? true));
  }

  /** The steps of one kind that wait, oldest first. */
  waiting(kind: string): StepRecord[] {
    return [...this.steps.values()].filter((step) => step.kind === kind && step.state === "WAITING");
  }
}

export function hasOutcome(step: StepRecord): boolean {
  return isFinished(step) && !step.blocked;
}

/** Returns `LABEL` of `LABEL:DIGEST@STASH#REPEAT+RENEWAL`. */
export function labelOf(segment: string): string {
  return segment.replace(/(:[0-9a-f]{8,})?(@\d+)?(#\d+)?(\+\d+)?$/, "");
}

/** Returns the labels of all segments of a name. */
export function shapeOf(name: string): string {
  return name.split("/").map(labelOf).join("/");
}

export function lastLabel(name: string): string {
  return labelOf(name.slice(name.lastIndexOf("/") + 1));
}
