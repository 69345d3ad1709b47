// The changes to an actor's state within a turn, in the form that journals hold.
//
// Unlike a `Change`, an edit keeps the identity of the objects that it moves, because the turn may still refer to them.

import { define, fill, itemsOf, kindOf, property, summary } from "./containers.ts";
import { type Json, decode } from "./values.ts";

/** A record's key, or a position among the items of another container. */
export type Path = (string | number)[];
/** A primitive, an object that existed before the edit, a new object, or the second occurrence of a new one. */
export type Item = { value: Json } | { at: Path } | { create: Json; items?: Item[] } | { again: number };
/** Replaces or deletes a record's property, or replaces the end of a container. `old` and `now` summarize that part. */
export type Part = { at: Path; old: string; now: string } & ({ key: string; item?: Item } | { keep: number; items: Item[] });

/** The paths of all parts refer to the state before the edit. `lost` is the cause if the change cannot be recorded. */
export type Edit = { parts: Part[] } | { lost: string };

const CONFLICT = "a replay cannot repeat a change to it; do not change one property in a step or fiber and in code that runs beside it";

function child(object: object, key: string | number): unknown {
  if (typeof key === "string") return property(object, key);
  return Array.isArray(object) ? object[key] : itemsOf(object)[key];
}

/** Returns a step's result or a fiber's state together with edits. `decode` ignores them. */
export function withEdits(value: Json, record: object): Json {
  return { ...record, $prism: "edited", value };
}

export function withoutEdits(json: Json): Json {
  return recordOf(json) ? (json as { value: Json }).value : json;
}

/** Returns the argument `record` of `withEdits`. Another value cannot have its tag, because `encode` escapes that. */
export function recordOf(json: Json | undefined): unknown {
  return (json as { $prism?: unknown } | null | undefined)?.$prism === "edited" ? json : undefined;
}

/** Repeats an edit, or returns why that fails. With `mayBePresent`, a step that runs again may have repeated it. */
export function applyEdit(root: object, edit: Edit, { mayBePresent = false } = {}): string | undefined {
  if ("lost" in edit) return edit.lost;
  const find = (path: Path): object => {
    const found = path.reduce<unknown>((object, key) => (kindOf(object) ? child(object as object, key) : undefined), root);
    if (!kindOf(found)) throw new RangeError(CONFLICT);
    return found as object;
  };
  const created: object[] = [];
  const build = (item: Item): unknown => {
    if ("value" in item) return decode(item.value);
    if ("at" in item) return find(item.at);
    if ("again" in item) return created[item.again];
    const object = decode(item.create) as object;
    created.push(object);
    if (item.items) fill(object, item.items.map(build));
    return object;
  };
  const found = (part: Part): string | undefined => {
    if ("key" in part) return summary([property(find(part.at), part.key)]);
    const items = itemsOf(find(part.at));
    return items.length < part.keep ? undefined : summary(items.slice(part.keep));
  };
  try {
    if (edit.parts.some((part) => found(part) !== part.old)) {
      return mayBePresent && edit.parts.every((part) => found(part) === part.now) ? undefined : CONFLICT;
    }
    // All paths must be resolved before the first object changes.
    const writes = edit.parts.map((part): (() => void) => {
      const target = find(part.at);
      if (!("key" in part)) return fill.bind(null, target, [...itemsOf(target).slice(0, part.keep), ...part.items.map(build)]);
      return part.item ? define.bind(null, target, part.key, build(part.item)) : () => void Reflect.deleteProperty(target, part.key);
    });
    for (const write of writes) write();
    return undefined;
  } catch {
    return CONFLICT;
  }
}
