// Describes a JSON value by its changes, so that a stash sends only what is new.

import { keepsOrder } from "./containers.ts";
import type { Json } from "./values.ts";

/** Replaces or deletes the value at `path`, or replaces the end of an array. */
export type Change = { path: string[] } & ({ value: Json } | { delete: true } | { keep: number; append: Json[] });

const PATH_KEYS_MAX = 8;

/** Returns the changes that turn the value at `path` from `old` into `now`. Parts that both share cost nothing. */
export function changesBetween(path: string[], old: Json | undefined, now: Json): Change[] {
  if (old === now) return [];
  if (Array.isArray(old) && Array.isArray(now)) {
    let keep = 0;
    while (keep < old.length && keep < now.length && isSame(old[keep], now[keep])) keep++;
    return keep === old.length && keep === now.length ? [] : [{ path, keep, append: now.slice(keep) }];
  }
  if (isObject(old) && isObject(now) && path.length < PATH_KEYS_MAX && keepsOrder(Object.keys(old), Object.keys(now))) {
    const deleted = Object.keys(old).filter((key) => !Object.hasOwn(now, key));
    return [
      ...deleted.map((key): Change => ({ path: [...path, key], delete: true })),
      ...Object.entries(now).flatMap(([key, item]) => changesBetween([...path, key], Object.hasOwn(old, key) ? old[key] : undefined, item)),
    ];
  }
  return isSame(old, now) ? [] : [{ path, value: now }];
}

function isObject(json: Json | undefined): json is Record<string, Json> {
  return typeof json === "object" && json !== null && !Array.isArray(json);
}

function isSame(old: Json | undefined, now: Json | undefined): boolean {
  return old === now || JSON.stringify(old) === JSON.stringify(now);
}
