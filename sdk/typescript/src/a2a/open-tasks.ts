// Tells Prism which remote tasks may be running. That list outlives processes, stashes and turns.
//
// An entry's note names the peer and the credentials only by their hashes. A process that cancels the
// task gets both from a handle that the program has created, if need be in a replay.

import type { Attempt } from "../attempt.ts";
import type { Session } from "../session.ts";
import { digest } from "../values.ts";
import type { PeerAddress } from "./peer.ts";

export interface TaskNote {
  peer: string;
  caller: string;
  /** The message's ID. */
  id: string;
  task: string | undefined;
}

/** By address, and then by credentials. */
export const knownPeers = new Map<string, Map<string, PeerAddress>>();

function addressOf({ url, endpoint }: PeerAddress): string {
  return digest([url, endpoint ?? null]);
}

export function notePeer(peer: PeerAddress): void {
  const peers = knownPeers.get(addressOf(peer)) ?? new Map<string, PeerAddress>();
  knownPeers.set(addressOf(peer), peers.set(peer.fingerprint(""), peer));
}

/** Prefers the credentials of the call. A token may have been replaced since. */
export function findPeer({ peer, caller, id }: TaskNote): PeerAddress | undefined {
  const peers = [...(knownPeers.get(peer)?.values() ?? [])];
  return peers.find((known) => known.fingerprint(id) === caller) ?? peers[0];
}

/** The entries for one peer. Changes commit with the outcome of the given attempt. */
export class OpenTasks {
  readonly #entries: Session["outsideWork"];
  readonly #peer: PeerAddress;

  constructor(session: Session, peer: PeerAddress) {
    this.#entries = session.outsideWork;
    this.#peer = peer;
  }

  /** Lists a task. Until its ID is known, the message's ID stands for it. */
  add(attempt: Attempt, message: string, task: string | undefined): void {
    const [peer, key] = [this.#peer, this.#key(message, task)];
    const note = JSON.stringify({ peer: addressOf(peer), caller: peer.fingerprint(message), id: message, task } satisfies TaskNote);
    const name = task ? `task ${peer.quote(task)}` : `message ${message}`;
    if (task) this.remove(attempt, message);
    (attempt.outsideWork ??= []).push({ key, description: `A2A ${name} at ${peer.url}`, note });
    this.#entries.set(key, { note, fiber: attempt.name.slice(0, attempt.name.lastIndexOf("/")) });
  }

  /** Reports that the message's task has ended, or never began. */
  remove(attempt: Attempt, message: string, task?: string): void {
    for (const key of new Set([this.#key(message), this.#key(message, task)])) {
      (attempt.outsideWork ??= []).push({ key });
      this.#entries.delete(key);
    }
  }

  /** Leaves a task in Prism's list, but makes no further try in this process. */
  giveUp(message: string, task: string | undefined): void {
    this.#entries.delete(this.#key(message, task));
  }

  #key(message: string, task?: string): string {
    return digest([addressOf(this.#peer), task ? { task } : message]);
  }
}
