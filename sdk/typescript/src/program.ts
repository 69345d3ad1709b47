// A program's run from its input to its result.

import { cancelOpenTasks } from "./a2a/abandoned.ts";
import { Connection } from "./connection.ts";
import { trackPromises } from "./demand.ts";
import { Cancelled, StepFailed, UsageError, causes, describe } from "./errors.ts";
import { within } from "./local.ts";
import { Scope } from "./scope.ts";
import { type Environment, Session } from "./session.ts";
import type { Transport } from "./transport.ts";
import { type Json, plain } from "./values.ts";
import type { Waiter } from "./waiter.ts";
import type { StartReply } from "./wire.ts";

// How long a failing agent waits for its running steps.
const FAILURE_GRACE_MS = 30_000;

/** Code that an agent can run. */
export interface Entry {
  name: string;
  main: (input: never) => unknown;
  methods?: Record<string, object>;
}

/** Fetches the input and the journal. An external agent also replaces its previous process. */
export async function connect(entry: Entry, transport: Transport, environment: Environment, version?: string): Promise<Session> {
  const connection = new Connection(transport);
  try {
    const started = await connection.send<StartReply>("start", { methods: entry.methods, version });
    if (!started.features?.includes("replay")) {
      throw new UsageError("the TypeScript SDK needs a newer Prism; upgrade all servers and this agent's node");
    }
    connection.fence = started.fence;
    return new Session(connection, started, environment);
  } catch (error) {
    connection.close();
    throw error;
  }
}

/** Runs an entry and records its end. Rejects with the program's error, `Cancelled` or `Stopped`. */
export async function drive(entry: Entry, session: Session): Promise<unknown> {
  const { connection, dispatcher } = session;
  trackPromises();
  try {
    const main = async () => await entry.main(session.started.input as never);
    const result = await session.guard(new Scope(session).enter(main));
    if (connection.cancelled || session.started.cancelled) throw new Cancelled("the agent was cancelled");
    await session.guard(complete(session, plain(result, "result")));
    return result;
  } catch (error) {
    if (connection.stopped) throw connection.stopped;
    const cancelled = causes(error).find((cause) => cause instanceof Cancelled);
    if (!cancelled) session.environment.log("the agent failed", error);
    await Promise.race([connection.cancelled || cancelled ? endCancelled(session) : fail(session, error), connection.closed]);
    throw cancelled ?? error;
  } finally {
    connection.close();
    for (const waiter of dispatcher.waiters) waiter.controller.abort(connection.stopped);
  }
}

async function complete(session: Session, result: Json): Promise<void> {
  const { connection, dispatcher } = session;
  const endsSoon = ({ call }: Waiter) => call.kind === "instant" || call.kind === "barrier" || call.scope.isCancelled();
  await dispatcher.haltWhen(() => session.cleanups.size === 0 && ![...dispatcher.waiters].some(endsSoon));
  for (const waiter of [...dispatcher.waiters]) {
    if (waiter.call.kind !== "wait") session.environment.log(`the agent returned before step ${waiter.name} finished, which cancels it`);
    dispatcher.withdraw(waiter);
  }
  await session.prepare();
  await connection.send("complete", { result });
}

/** Lets all branches finish their cleanup. Prism enforces the grace period. */
async function endCancelled(session: Session): Promise<void> {
  const { connection, dispatcher } = session;
  const paused = () => [...dispatcher.waiters].filter((waiter) => waiter.paused);
  // Prism cannot cancel a paused receive, which has no open step. Those of cleanup blocks outlast a cancellation.
  await new Promise<void>((resolve) => dispatcher.atTickEnd(resolve));
  for (const waiter of paused()) if (!waiter.call.scope.cleanup) dispatcher.cancel(waiter, new Cancelled("the agent was cancelled"));
  const isIdle = () => session.cleanups.size === 0 && dispatcher.waiters.size === paused().length;
  await dispatcher.haltWhen(() => isIdle() && !cancelOpenTasks(session));
  await connection.send("complete", {});
}

async function fail(session: Session, error: unknown): Promise<void> {
  session.dispatcher.halt();
  session.cancellations.discard();
  const deadline = performance.now() + FAILURE_GRACE_MS;
  while (session.attempts.size > 0 && performance.now() < deadline) {
    await within(deadline - performance.now(), Promise.allSettled(session.attempts));
    // An attempt that has just begun registers its code first.
    await new Promise(setImmediate);
  }
  const failed = causes(error).find((cause) => cause instanceof StepFailed);
  await session.connection.send("fail", { message: describe(error), step: failed?.step });
}
