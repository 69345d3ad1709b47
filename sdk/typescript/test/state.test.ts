import assert from "node:assert/strict";
import { test } from "node:test";

import { ActorState } from "../src/state.ts";
import { changed } from "../src/testing/turns.ts";
import { type Json, decode, encode } from "../src/values.ts";

function objectsIn(value: unknown): object[] {
  if (typeof value !== "object" || value === null) return [];
  const items = value instanceof Map || value instanceof Set ? [...value.values()] : Object.values(value);
  return [value, ...items.flatMap(objectsIn)];
}

/** Changes a random part of `state` in place. It may store another part there a second time. */
function edit(state: object, pick: <T>(items: T[]) => T): void {
  const objects = objectsIn(state);
  const target = pick(objects);
  const other = pick(objects.filter((object) => !objectsIn(object).includes(target) && objectsIn(object).length < 8));
  const tagged = [-0, NaN, undefined, 2n, new Date(0), new Map(), new Set(), Buffer.of(1)];
  const item = pick([1, "a", null, [], [{}], {}, { a: [1] }, other, ...tagged]);
  const [key, removes] = [pick(["a", "b", "3", "1", "$prism", "__proto__"]), pick([true, false, false])];
  if (Array.isArray(target)) target.splice(pick([0, target.length, target.length >> 1]), Number(removes), ...pick([[], [item], [item]]));
  else if (target instanceof Map) void (removes ? target.delete(key) : target.set(key, item));
  else if (target instanceof Set) void (removes ? target.clear() : target.add(item));
  else if (target instanceof Date) target.setTime(target.getTime() + 1);
  else if (target instanceof Uint8Array) target[0]!++;
  else if (removes) Reflect.deleteProperty(target, key);
  else Object.defineProperty(target, key, { value: item, enumerable: true, writable: true, configurable: true });
}

test("after any edits, the changes and the next turn's state equal a whole save and load", () => {
  for (let seed = 1; seed <= 60; seed++) {
    let random = seed;
    const pick = <T>(items: T[]) => items[(random = (random * 48_271) % 2_147_483_647) % items.length] as T;
    let state = new ActorState({ a: [], b: {} }, undefined);
    let stored: Json | undefined;
    for (let turn = 0; turn < 40; turn++) {
      for (let edits = pick([0, 1, 3]); edits > 0; edits--) edit(state.value, pick);
      if (stored && turn % 7 === 0) state.rollBack();
      const [expected, update] = [encode(state.value, "state"), state.update()];
      stored = JSON.parse(JSON.stringify(update.changes?.reduce(changed, stored ?? null) ?? update.state)) as Json;
      update.commit();
      assert.equal(JSON.stringify(stored), JSON.stringify({ state: expected, known: ["a", "b"] }), `seed ${seed}`);
      assert.deepEqual(state.value, decode(expected), `seed ${seed}`);
      assert.equal(new Set(objectsIn(state.value)).size, objectsIn(state.value).length, `seed ${seed}`);
      if (turn % 11 === 0) state = new ActorState({ a: [], b: {} }, stored);
    }
  }
});

test("a turn neither encodes nor rebuilds old items", () => {
  const state = new ActorState({ items: [] }, { state: { items: [{ text: "old" }] }, known: ["items"] });
  const items = () => (state.value as { items: object[] }).items;
  const [old] = items();
  items().push({ text: "new" });
  state.update().commit();
  assert.equal(items()[0], old);
});

test("an unsaveable item is named by its path", () => {
  const state = new ActorState({ items: [1, 2] }, undefined);
  (state.value as { items: unknown[] }).items.push(() => 3);
  assert.throws(() => state.update(), { name: "ValueError", path: "state.items[2]" });
});
