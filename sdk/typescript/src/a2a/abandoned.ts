// Cancels the remote tasks of a cancelled turn.
//
// That turn's process was killed, so the next process reads the calls from the turn's recorded steps.
// Cancelling is idempotent, and so is not a step.

import { setTimeout as delay } from "node:timers/promises";

import { AttemptEnd } from "../local.ts";
import type { Session } from "../session.ts";
import type { StepView } from "../wire.ts";
import { CallAttempts, type CallRoute } from "./attempts.ts";
import { realNetwork } from "./network.ts";
import type { PeerAddress } from "./peer.ts";
import type { WireMessage } from "./protocol.ts";
import { isObject, optionalText } from "./tasks.ts";

const RETRY_MS = 500;

/** A call whose task may be unfinished. It has no `task` if its message is in doubt. */
interface AbandonedCall {
  route: CallRoute;
  task: string | undefined;
}

// The journal has no credentials, so they come from the handles that the program has created.
const knownPeers = new Map<string, PeerAddress>();
const remainingCalls = new WeakMap<Session, Set<AbandonedCall>>();

export function notePeer(peer: PeerAddress): void {
  knownPeers.set(JSON.stringify([peer.url, peer.endpoint, peer.fingerprint("")]), peer);
}

/** Returns the unfinished calls among a turn's steps, which are in the order in which they ended. */
function abandonedCalls(steps: StepView[]): AbandonedCall[] {
  const [routes, calls] = [new Map<string, CallRoute>(), new Map<string, AbandonedCall>()];
  for (const step of steps) {
    const cut = step.name.lastIndexOf("/");
    const [fiber, name] = [step.name.slice(0, cut), step.name.slice(cut + 1)];
    const [result, route] = [isObject(step.result) ? step.result : {}, routes.get(fiber)];
    if (name.startsWith("a2a.connect") && "peer" in result) routes.set(fiber, result as unknown as CallRoute);
    if (!route || !/^a2a\.(send|unknown|wait)/.test(name)) continue;
    const task = optionalText(result.task);
    if (step.state === "COMPLETED" && (!task || result.state === "completed")) calls.delete(fiber);
    else calls.set(fiber, { route, task: task ?? calls.get(fiber)?.task ?? route.task });
  }
  return [...calls.values()];
}

/** Cancels the calls of all known peers. The others wait for the next call to their peer. */
export async function cancelAtStart(session: Session): Promise<void> {
  await cancelAbandoned(session, [...knownPeers.values()]);
  const advice = "create its A2AAgent outside the actor's methods, so that a new process can cancel the task";
  for (const url of new Set([...remaining(session)].map(({ route }) => route.peer.url))) {
    session.environment.log(`${url} may still work on a call of the cancelled turn; ${advice}`);
  }
}

/** Cancels the calls to these peers. */
export async function cancelAbandoned(session: Session, peers: PeerAddress[]): Promise<void> {
  const { peers: network = realNetwork, log } = session.environment;
  const started = network.now();
  for (const call of remaining(session)) {
    const { route } = call;
    const matching = peers.filter(({ url, endpoint }) => url === route.peer.url && endpoint === route.peer.endpoint);
    // A token may have been replaced since the call.
    const peer = matching.find((known) => known.fingerprint(route.id) === route.caller) ?? matching[0];
    if (!peer) continue;
    await cancel(new CallAttempts({ network, peer, timeoutMs: 0, pollMs: RETRY_MS, log }), call, started);
    remaining(session).delete(call);
  }
}

function remaining(session: Session): Set<AbandonedCall> {
  const calls = remainingCalls.get(session) ?? new Set(abandonedCalls(session.started.cancelled_steps ?? []));
  remainingCalls.set(session, calls);
  return calls;
}

async function cancel(attempts: CallAttempts, { route, task }: AbandonedCall, started: number): Promise<void> {
  const { signal } = new AbortController();
  const message: WireMessage = { messageId: route.id, role: "ROLE_USER", parts: [] };
  for (let attempt = 1; ; attempt++) {
    try {
      await attempts.cancel({ attempt, effectKey: route.id, started, signal }, route, task, message);
      return;
    } catch (error) {
      if (!(error instanceof AttemptEnd)) throw error;
    }
    await delay(RETRY_MS);
  }
}
