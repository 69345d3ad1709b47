// Encodes a value again and again, at a cost that follows what changed.
//
// A snapshot remembers the identity and contents of each object in a decoded value. Comparing those is much faster
// than encoding, and also finds an edit deep inside an old item. A proxy would be faster still, but `structuredClone`
// refuses proxies, and libraries clone the messages that they get.

import { itemsOf } from "./containers.ts";
import { type Json, decode, encode, isPlainRecord } from "./values.ts";

/** An object with the keys and items that it had. An item is a primitive or another mirror. */
class Mirror {
  readonly object: object;
  readonly keys: string[] | undefined;
  readonly items: unknown[];

  constructor(object: object, items = valuesOf(object).map(reflect)) {
    this.object = object;
    this.keys = Object.getPrototypeOf(object) === Object.prototype ? Object.keys(object) : undefined;
    this.items = items;
  }
}

export interface Snapshot {
  readonly json: Json;
  /** What `decode(json)` would return: no object occurs twice in it. The program may change it. */
  readonly value: unknown;
  readonly mirror: unknown;
}

function reflect(value: unknown): unknown {
  return typeof value === "object" && value !== null ? new Mirror(value) : value;
}

/** Leaves out the keys of a record, which its mirror holds separately. */
function valuesOf(object: object): unknown[] {
  return Array.isArray(object) || Object.getPrototypeOf(object) === Object.prototype ? Object.values(object) : itemsOf(object);
}

function matches(value: unknown, mirror: unknown): boolean {
  if (!(mirror instanceof Mirror)) return Object.is(value, mirror);
  if (value !== mirror.object) return false;
  const { keys, items } = mirror;
  let at = 0;
  if (keys) {
    const record = value as Record<string, unknown>;
    for (const key in record) if (key !== keys[at] || !matches(record[key], items[at++])) return false;
    return at === keys.length;
  }
  const now = valuesOf(value);
  if (now.length !== items.length || (Array.isArray(value) && value.length !== items.length)) return false;
  while (at < now.length && matches(now[at], items[at])) at++;
  return at === now.length;
}

export function load(json: Json): Snapshot {
  const value = decode(json);
  return { json, value, mirror: reflect(value) };
}

/** Returns a snapshot of `value` that shares its unchanged parts with `old`. Throws `ValueError` as `encode` does. */
export function update(value: unknown, old: Snapshot, path: string): Snapshot {
  try {
    return updatePart(value, old, 0);
  } catch {
    // This names the refused part exactly.
    return load(encode(value, path));
  }
}

function updatePart(value: unknown, old: Snapshot | undefined, depth: number): Snapshot {
  if (old && matches(value, old.mirror)) return old;
  if (old?.mirror instanceof Mirror) {
    if (isDense(value) && Array.isArray(old.json)) return updateArray(value, old.json, old.mirror, depth);
    if (isPlainRecord(value) && isPlainRecord(old.json)) return updateRecord(value, old.json as Record<string, Json>, old.mirror, depth);
  }
  return load(encode(value, "", depth));
}

function isDense(value: unknown): value is unknown[] {
  const isArray = Array.isArray(value) && Object.getPrototypeOf(value) === Array.prototype;
  return isArray && !value.includes(undefined) && Object.values(value).length === value.length;
}

function updateArray(items: unknown[], json: Json[], mirror: Mirror, depth: number): Snapshot {
  let kept = 0;
  while (kept < items.length && kept < json.length && matches(items[kept], mirror.items[kept])) kept++;
  const tail = load(encode(items.slice(kept), "", depth));
  const value = items.slice(0, kept).concat(tail.value as unknown[]);
  const mirrors = mirror.items.slice(0, kept).concat((tail.mirror as Mirror).items);
  return { json: json.slice(0, kept).concat(tail.json as Json[]), value, mirror: new Mirror(value, mirrors) };
}

function updateRecord(record: object, json: Record<string, Json>, mirror: Mirror, depth: number): Snapshot {
  const mirrors = new Map(mirror.keys?.map((key, at) => [key, mirror.items[at]]));
  const parts = Object.entries(record).flatMap(([key, item]: [string, unknown]) => {
    const old = mirrors.has(key) ? { json: json[key] as Json, value: item, mirror: mirrors.get(key) } : undefined;
    return item === undefined ? [] : [{ key, part: updatePart(item, old, depth + 1) }];
  });
  const value = Object.fromEntries(parts.map(({ key, part }) => [key, part.value]));
  const items = parts.map(({ part }) => part.mirror);
  return { json: Object.fromEntries(parts.map(({ key, part }) => [key, part.json])), value, mirror: new Mirror(value, items) };
}
