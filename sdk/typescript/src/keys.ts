// The shared keys of the agent's namespace.

import { type ActionOptions, type WaitOptions, action, unchanged } from "./action.ts";
import type { Pending } from "./pending.ts";

/** A key after a read or write. */
export interface Key<Value = unknown> {
  /** `null` if the key is absent. */
  value: Value | null;
  /** 0 if the key is absent. */
  version: number;
  /** False after a version conflict. */
  ok: boolean;
}

export interface WriteOptions extends ActionOptions {
  /** Write only if the key has this version. */
  ifVersion?: number;
}

/** Reads a key. */
export function getKey<Value = unknown>(key: string, options: ActionOptions = {}): Pending<Key<Value>> {
  return action("get", { key }, options, unchanged<Key<Value>>);
}

/** Writes a key. */
export function setKey<Value>(key: string, value: Value, options: WriteOptions = {}): Pending<Key<Value>> {
  return action("set", { key, value: value ?? null, if_version: options.ifVersion }, options, unchanged<Key<Value>>);
}

/** Deletes a key. */
export function deleteKey(key: string, options: WriteOptions = {}): Pending<Key> {
  return action("set", { key, delete: true, if_version: options.ifVersion }, options, unchanged<Key>);
}

/** Waits until a key's version differs from `afterVersion`. */
export function watchKey<Value = unknown>(key: string, afterVersion: number, options: WaitOptions = {}): Pending<Key<Value>> {
  return action("watch", { key, after_version: afterVersion }, options, unchanged<Key<Value>>);
}
