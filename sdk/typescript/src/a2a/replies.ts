// The outcomes of a call, as the program sees them.

import { StepFailed } from "../errors.ts";
import type { Json } from "../values.ts";

export const ERROR_CODES = [
  ...(["failed", "rejected", "canceled", "timeout", "abandoned", "unreachable", "untrusted"] as const),
  ...(["denied", "refused", "unsupported", "task_not_found", "too_large", "peer_error"] as const),
];
export type A2AErrorCode = (typeof ERROR_CODES)[number];

/** A call got no reply. `code` gives the reason. */
export class A2AError extends StepFailed {
  override name = "A2AError";
  declare readonly code: A2AErrorCode;
  /** The remote task's ID, if it is known. */
  readonly task: string | undefined;

  constructor(step: string, code: A2AErrorCode, message: string, task: string | undefined) {
    super(step, code, message, "A2AError");
    this.message = `${message} (${code})`;
    this.task = task;
  }
}

/** A piece of content. It has one of `text`, `data`, `url` and `raw`, which is in Base64. */
export interface A2APart {
  text?: string;
  data?: Json;
  url?: string;
  raw?: string;
  filename?: string;
  mediaType?: string;
  metadata?: Record<string, Json>;
}

export interface A2AArtifact {
  artifactId?: string;
  name?: string;
  parts?: A2APart[];
}

/** A remote agent's result or question. */
export interface A2AReply {
  state: "completed" | "input_required" | "auth_required";
  /** Absent if the agent answered with a plain message. */
  task?: string;
  context?: string;
  /** The parts of the direct reply, or of the task's status message. */
  message: A2APart[];
  artifacts: A2AArtifact[];
  /** Whether the task waits for an answer, or for someone to log in. */
  needsInput: boolean;
  /** The parts of a completed task's artifacts, or else those of the message. */
  parts: A2APart[];
  /** The text of `parts`, with a newline between artifacts. */
  text: string;
  /** The value of the first data part. */
  data?: Json;
}

/** A task or direct reply, as the journal records it. */
export interface TaskSnapshot extends Pick<A2AReply, "task" | "context" | "message" | "artifacts"> {
  state: string;
  mark: StatusMark;
}

/** The timestamp and the message ID, which identify a task's status. */
export type StatusMark = [string | null, string | null];

export function replyOf({ state, task, context, message, artifacts }: TaskSnapshot): A2AReply {
  const needsInput = state !== "completed";
  const groups = artifacts.length > 0 && !needsInput ? artifacts.map(({ parts }) => parts ?? []) : [message];
  const texts = groups.map((group) => group.map(({ text }) => text ?? "").join(""));
  const parts = groups.flat();
  const [text, data] = [texts.filter(Boolean).join("\n"), parts.find((part) => "data" in part)?.data];
  return { state: state as A2AReply["state"], task, context, message, artifacts, needsInput, parts, text, data };
}
