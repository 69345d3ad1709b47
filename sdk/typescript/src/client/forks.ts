// The requests and results of forking an agent from a client.

import { UsageError } from "../errors.ts";
import { plain } from "../values.ts";
import type { RemoteAgent, RequestOptions } from "./agents.ts";
import type { Delivery } from "./delivery.ts";

/** The turns that an agent had after the turn `at`. */
export interface ForkPlan {
  at: number;
  turns: {
    number: number;
    /** The start of the message. */
    preview: string | null;
    /** Whether `resend` includes the message. */
    resent: boolean;
    /** The steps that a fork would run again. */
    effects: { name: string; kind: string; state: string; preview: string | null }[];
  }[];
  /** If false, there were more effects than the plan lists. */
  complete: boolean;
  consent: string | null;
  /** Why the messages cannot be resent. */
  obstacle: string | null;
}

export interface ForkOptions extends RequestOptions {
  /** The fork starts after this turn. Default: the last finished turn. */
  at?: number;
  /** A message that the fork gets in the commit that creates it. */
  message?: unknown;
  subject?: string;
  /** Accepts the effects of this `forkPlan`, and gives the fork its messages before `message`. */
  resend?: ForkPlan;
  /** Copy the original's timers and subscriptions. */
  keepTriggers?: boolean;
}

export interface RemoteFork<Result = unknown> {
  agent: RemoteAgent;
  /** The delivery of `message`. */
  delivery: Delivery<Result> | undefined;
  /** The number of the original's messages that the fork was given. */
  resent: number;
  /** False if an equal request had already created the fork. */
  created: boolean;
}

export function forkFields(name: string, { at, message, subject, resend, keepTriggers }: ForkOptions): object {
  const hasMessage = message !== undefined || subject !== undefined;
  const fields = { name, at, keep_triggers: keepTriggers, message: hasMessage ? { subject, body: plain(message, "message") } : undefined };
  if (!resend) return fields;
  if (typeof resend !== "object") throw new UsageError("resending repeats effects; check the result of forkPlan, and pass it as resend");
  if ((at ?? resend.at) !== resend.at) throw new UsageError(`the plan starts after turn ${resend.at}, not ${at}; leave \`at\` out`);
  if (!resend.consent) throw new UsageError(`cannot resend the later messages: ${resend.obstacle}`);
  return { ...fields, at: resend.at, resend: true, consent: resend.consent };
}
