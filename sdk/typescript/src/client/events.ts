// The events of an agent's feed.

/** Tell the events apart by `type`. A step's `id` is its effect key. */
export type FeedEvent =
  /** Text to append to that of the step with this `id`. `offset` is in bytes of UTF-8. */
  | { type: "text"; id: string; step: string; attempt: number; offset: number; text: string }
  /** Drop the text of the step with this `id`, or without one the text of all steps. */
  | { type: "reset"; id?: string; step?: string; reason: string }
  /** A step has finished. Its text is whole only if `stream` is `completed`. `error` is a code. */
  | { type: "step"; id: string; step: string; kind: string; state: string; stream?: string; error?: string; approval?: string }
  /** An approval is pending until the step event with its `id`. Each connection repeats it. */
  | { type: "approval"; id: string; step: string; prompt: string; details?: unknown; expires?: number }
  /** The agent's state, such as `WAITING` or `PARKED`. Each connection repeats it. */
  | { type: "state"; state: string; reason?: string }
  /** A turn has ended. `message` is the ID of the delivery that started it, and `error` is a code. */
  | { type: "turn"; turn: number; message: string; state: "COMPLETED" | "FAILED"; error?: string }
  /** The last event. `reason` is `finished`, `deleted` or `unauthenticated`. */
  | { type: "end"; reason: string };

export const EVENT_TYPES = ["text", "reset", "step", "approval", "state", "turn", "end"];
