// Messages, calls, topics and timers.

import { type ActionOptions, type StepFields, type WaitOptions, action, actionCall, unchanged } from "./action.ts";
import { demandFor } from "./demand.ts";
import { type Duration, span } from "./duration.ts";
import { UsageError, ignore } from "./errors.ts";
import { type Pending, pending } from "./pending.ts";
import { begin, outcomeOf } from "./perform.ts";
import { type Recipient, nameOf } from "./recipient.ts";
import { currentScope } from "./scope.ts";
import type { Json } from "./values.ts";

/** A message from the mailbox. */
export interface Message<Body = unknown> {
  id: string;
  /** The sending agent, or `null` for a client or timer. */
  from: string | null;
  subject: string | null;
  body: Body;
  /** Present if the sender waits for `reply`. */
  call?: string;
  /** Present if an A2A caller waits for the result of the turn. */
  task?: true;
}

/** Puts a message in an agent's mailbox and returns its ID. */
export function send(to: Recipient, body: unknown, options: ActionOptions & { subject?: string } = {}): Pending<string> {
  const fields = { to: nameOf(to), subject: options.subject, body: body ?? null };
  return action("send", fields, options, ({ id }: { id: string }) => id);
}

/**
 * Takes the next message, or the next with `subject`. Nothing checks that its body has the type `Body`.
 *
 * It takes a message only while the program waits for it. Once it has lost a race, or the function, fiber or step
 * that awaits it has, it pauses until you await the loser again.
 */
export function receive<Body = unknown>(options: WaitOptions & { subject?: string } = {}): Pending<Message<Body>> {
  return receiveWith(options, {});
}

export function receiveWith<Body>(options: WaitOptions & { subject?: string }, fields: StepFields): Pending<Message<Body>> {
  const scope = currentScope();
  const { dispatcher } = scope.session;
  const { promise, resolve, reject } = Promise.withResolvers<Message<Body>>();
  const listen = () => {
    const begun = begin(actionCall(scope, "receive", { subject: options.subject }, options, fields));
    outcomeOf(begun, unchanged as (result: Json) => never).then(resolve, reject);
    return begun;
  };
  let waiter = listen();
  const demand = demandFor(promise);
  const adjust = () => {
    try {
      if (!demand.wanted) return dispatcher.pause(waiter);
      if (!waiter.paused) return;
      dispatcher.withdraw(waiter);
      waiter = listen();
    } catch (error) {
      reject(error);
    }
  };
  demand.passive = true;
  // A loop that races the same promise again in this tick keeps its step.
  demand.onChange = () => dispatcher.atTickEnd(adjust);
  demand.onChange();
  return pending(promise, () => dispatcher.cancel(waiter));
}

/** Calls an agent's method and returns the reply. The default timeout is one hour. */
export function call<Result = unknown>(to: Recipient, method: string, body?: unknown, options: WaitOptions = {}): Pending<Result> {
  const { timeout, ...rest } = options;
  return action("call", { to: nameOf(to), method, body: body ?? null, timeout: span(timeout) }, rest, unchanged<Result>);
}

/** Answers a call, and returns whether the caller was still waiting. */
export function reply(message: Message, result?: unknown, options: ActionOptions = {}): Pending<boolean> {
  return answer(message, { result: result ?? null }, options);
}

/** Fails a call, and returns whether the caller was still waiting. */
export function replyError(message: Message, error: string, options: ActionOptions = {}): Pending<boolean> {
  return answer(message, { error }, options);
}

function answer({ id, call }: Message, outcome: object, options: ActionOptions): Pending<boolean> {
  if (call === undefined) throw new UsageError(`message ${id} is not a call; answer it with \`send\``);
  return action("reply", { call, ...outcome }, options, ({ delivered }: { delivered: boolean }) => delivered);
}

/** Sends a message to a topic's subscribers and returns their number. */
export function publish(topic: string, body: unknown, options: ActionOptions = {}): Pending<number> {
  return action("publish", { topic, body: body ?? null }, options, ({ delivered }: { delivered: number }) => delivered);
}

/** Receives a topic's messages, with the topic as their subject. */
export function subscribe(topic: string, options: ActionOptions = {}): Pending<void> {
  return action("subscribe", { topic }, options, ignore);
}

/** Ends a subscription. */
export function unsubscribe(topic: string, options: ActionOptions = {}): Pending<void> {
  return action("unsubscribe", { topic }, options, ignore);
}

/** Receives a message with this subject at an interval. `null` removes the timer. */
export function timer(subject: string, every: Duration | null, options: ActionOptions = {}): Pending<void> {
  return action("timer", { name: subject, every: span(every ?? undefined) ?? null }, options, ignore);
}
