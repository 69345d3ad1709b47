// Cancels the remote tasks that are still open once a cancelled agent or turn has unwound.
//
// No call waits for such a task: it has asked a question, or its call is inside a step that no longer runs.

import { Cancelled } from "../errors.ts";
import { cleanup } from "../fibers.ts";
import { Scope } from "../scope.ts";
import type { Session } from "../session.ts";
import type { OutsideWork } from "../wire.ts";
import { CallAttempts } from "./attempts.ts";
import { DurableCall } from "./calls.ts";
import { realNetwork } from "./network.ts";
import { type TaskNote, findPeer } from "./open-tasks.ts";

const RETRY_MS = 1000;

/** Starts a cleanup block for each task, and returns whether there was one. Prism reports those that stay open. */
export function cancelOpenTasks(session: Session): boolean {
  const open = [...session.outsideWork.values()];
  session.outsideWork.clear();
  for (const work of open) {
    const scope = new Scope(session, `${work.fiber}/abandoned`);
    scope.enter(() => cleanup(() => cancel(session, work))).catch((error: unknown) => {
      // If only a turn was cancelled, Prism refuses the steps for tasks that the turn has not started.
      if (error instanceof Cancelled || session.connection.stopped) return;
      session.environment.log(`cannot cancel the remote task of ${work.fiber}`, error);
    });
  }
  return open.length > 0;
}

async function cancel(session: Session, work: OutsideWork): Promise<void> {
  const { peers: network = realNetwork, log } = session.environment;
  const note = JSON.parse(work.note) as TaskNote;
  const peer = findPeer(note);
  if (!peer) {
    const problem = `cannot cancel the remote task of ${work.fiber}, as this process has no A2AAgent for it`;
    return log(`${problem}; create the A2AAgent at the top level of the program`);
  }
  const attempts = new CallAttempts({ network, peer, timeoutMs: 0, pollMs: RETRY_MS, log });
  await new DurableCall(session, attempts, peer, note.task).abandon(note.id);
}
