// Reads and replaces the contents of any object that a state can hold, as one list of items.

import { digest } from "./values.ts";

const KINDS = new Map<unknown, string>([Object, Array, Map, Set, Date, Buffer, Uint8Array].map((type) => [type.prototype, type.name]));
KINDS.set(null, "Object");

/** Returns nothing for a primitive, and for an object that cannot be stored. */
export function containerKind(value: unknown): string | undefined {
  return typeof value === "object" && value !== null ? KINDS.get(Object.getPrototypeOf(value)) : undefined;
}

/** The keys and values of a record or a map alternate. */
export function itemsOf(object: object): unknown[] {
  if (Array.isArray(object)) return [...(object as unknown[])];
  if (object instanceof Set) return [...object];
  if (object instanceof Date) return [object.getTime()];
  if (object instanceof Uint8Array) return [Buffer.from(object.buffer, object.byteOffset, object.length).toString("latin1")];
  const items = [];
  if (object instanceof Map) for (const [key, item] of object) items.push(key, item);
  else for (const key in object) items.push(key, (object as Record<string, unknown>)[key]);
  return items;
}

export function pairs(items: unknown[]): [string, unknown][] {
  return Array.from({ length: items.length / 2 }, (_, at) => [items[2 * at] as string, items[2 * at + 1]]);
}

export function fill(object: object, items: unknown[]): void {
  if (Array.isArray(object)) {
    object.length = 0;
    for (const item of items) object.push(item);
  } else if (object instanceof Date) {
    object.setTime(items[0] as number);
  } else if (object instanceof Uint8Array) {
    object.set(Buffer.from(items[0] as string, "latin1"));
  } else if (object instanceof Set) {
    object.clear();
    for (const item of items) object.add(item);
  } else if (object instanceof Map) {
    object.clear();
    for (const [key, item] of pairs(items)) object.set(key, item);
  } else {
    for (const key of Object.keys(object)) Reflect.deleteProperty(object, key);
    for (const [key, item] of pairs(items)) setProperty(object, key, item);
  }
}

/** An assignment to `__proto__` would change the prototype. */
export function setProperty(object: object, key: string, value: unknown): void {
  Object.defineProperty(object, key, { value, enumerable: true, writable: true, configurable: true });
}

export function property(object: object, key: string): unknown {
  return Object.hasOwn(object, key) ? (object as Record<string, unknown>)[key] : undefined;
}

/** A record's key, or a position among the items of another container. */
export type Path = (string | number)[];

function child(object: object, key: string | number): unknown {
  if (typeof key === "string") return property(object, key);
  return Array.isArray(object) ? object[key] : itemsOf(object)[key];
}

export function valueAt(root: object, path: Path): unknown {
  return path.reduce<unknown>((object, key) => (containerKind(object) ? child(object as object, key) : undefined), root);
}

/** Returns a short digest of items and their contents, which `read` gives for each container. */
export function summary(items: unknown[], read = itemsOf): string {
  const enclosing = new Set<unknown>();
  const contents = (item: unknown): unknown => {
    if (Object(item) !== item) return [typeof item, String(item)];
    const kind = containerKind(item);
    if (!kind || enclosing.has(item)) return [];
    enclosing.add(item);
    const inner = read(item as object);
    // `digest` ignores the order of a record's keys, which parallel code may add in any order.
    const result = kind === "Object" ? Object.fromEntries(pairs(inner).map(([key, value]) => [key, contents(value)])) : inner.map(contents);
    enclosing.delete(item);
    return [kind, result];
  };
  return digest(items.map(contents)).slice(0, 6);
}

export function commonStart(old: unknown[], now: unknown[]): number {
  let count = 0;
  while (count < old.length && count < now.length && Object.is(old[count], now[count])) count++;
  return count;
}

/** Returns whether assignments and deletions can turn a record's keys from `old` into `now`, in that order. */
export function keepsOrder(old: string[], now: string[]): boolean {
  const present = new Set(now);
  // An assignment adds its key at the end, except that JavaScript sorts integer keys.
  const assigned = Object.fromEntries([...old.filter((key) => present.has(key)), ...now].map((key) => [key, null]));
  return commonStart(Object.keys(assigned), now) === now.length;
}

/** Compares the common containers without copying them. */
export function hasItems(object: object, old: unknown[]): boolean {
  if (Object.getPrototypeOf(object) !== Object.prototype) {
    const now = Array.isArray(object) ? (object as unknown[]) : itemsOf(object);
    return now.length === old.length && commonStart(old, now) === old.length;
  }
  let at = 0;
  for (const key in object) if (key !== old[at++] || !Object.is((object as Record<string, unknown>)[key], old[at++])) return false;
  return at === old.length;
}
