// Checks a peer's tasks and messages, and reduces them to snapshots for the journal.

import { PeerFailure } from "./network.ts";
import type { A2APart, StatusMark, TaskSnapshot } from "./replies.ts";

export type Fields = Record<string, unknown>;

export const FAILED_STATES = ["failed", "rejected", "canceled"];
export const FINISHED_STATES = ["completed", ...FAILED_STATES];
export const ASKING_STATES = ["input_required", "auth_required"];
const STATES = [...FINISHED_STATES, ...ASKING_STATES, "submitted", "working", "unspecified"];

export function isObject(value: unknown): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/** Returns the objects in a list that the peer may have left out. */
export function listed(value: unknown): Fields[] {
  return Array.isArray(value) ? value.filter(isObject) : [];
}

export function optionalText(value: unknown): string | undefined {
  return typeof value === "string" && value ? value : undefined;
}

/** Returns the snapshot for a direct reply. */
export function snapshotOfMessage(url: string, message: unknown): TaskSnapshot {
  if (!hasValidParts(message)) throw invalid(url, "message");
  return { state: "completed", context: optionalText(message.contextId), message: message.parts ?? [], artifacts: [], mark: [null, null] };
}

export function snapshotOfTask(url: string, task: unknown): TaskSnapshot & { task: string } {
  if (!isObject(task) || !isObject(task.status)) throw invalid(url, "task");
  const [id, status] = [optionalText(task.id), task.status];
  const [message, artifacts]: unknown[] = [status.message ?? {}, task.artifacts ?? []];
  if (!id || !hasValidParts(message) || !Array.isArray(artifacts) || !artifacts.every(hasValidParts)) throw invalid(url, "task");
  const state = STATES.find((known) => (status.state ?? "TASK_STATE_SUBMITTED") === `TASK_STATE_${known.toUpperCase()}`);
  if (!state) throw invalid(url, "task state");
  const mark: StatusMark = [optionalText(status.timestamp) ?? null, optionalText(message.messageId) ?? null];
  return { state, task: id, context: optionalText(task.contextId), message: message.parts ?? [], artifacts, mark };
}

/** A server may move the status message to the history when an answer arrives, without a new status. */
export function isSameStatus({ mark: [timestamp, message] }: TaskSnapshot, mark: StatusMark): boolean {
  return timestamp === mark[0] && (message === null || message === mark[1]);
}

function hasValidParts(holder: unknown): holder is Fields & { parts?: A2APart[] } {
  const parts = isObject(holder) && (holder.parts ?? []);
  return Array.isArray(parts) && parts.every((part) => isObject(part) && typeof (part.text ?? "") === "string");
}

function invalid(url: string, noun: string): PeerFailure {
  return new PeerFailure("unsupported", `${url} sent a ${noun} that is not valid in A2A 1.0; fix that server`);
}
