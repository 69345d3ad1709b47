import assert from "node:assert/strict";
import { test } from "node:test";

import { milliseconds } from "../src/duration.ts";
import { UsageError, ValueError } from "../src/index.ts";
import { type Json, decode, digest, encode, parse, plain } from "../src/values.ts";

function refusedAt(convert: (value: unknown, path: string) => Json, value: unknown, path: string): void {
  assert.throws(
    () => convert(value, "v"),
    (error) => error instanceof ValueError && error.path === path,
  );
}

test("recorded values come back unchanged", () => {
  const values = [
    ...[undefined, null, NaN, -Infinity, -0, 1e21, 2n ** 70n, "\ud83d", [undefined, [null]]],
    ...[new Date(5), new Map([[{ a: 1n }, new Set([new Date(0)])]]), Buffer.from("ab"), new Uint8Array([1, 255])],
    ...[{ $prism: "Date", value: new Date(1) }, JSON.parse('{"__proto__": {"admin": true}}') as unknown],
  ];
  for (const value of values) assert.deepEqual(decode(parse(JSON.stringify(encode(value, "v"))) as Json), value);
});

test("values that would come back different are refused with their path", () => {
  const cycle: Record<string, unknown> = {};
  cycle.self = [cycle];
  for (const convert of [encode, plain]) {
    refusedAt(convert, { users: [new (class User extends Map {})()] }, "v.users[0]");
    refusedAt(convert, { "a b": new URL("http://localhost") }, 'v["a b"]');
    refusedAt(convert, { run: () => 1 }, "v.run");
    refusedAt(convert, [Promise.resolve()], "v[0]");
    refusedAt(convert, new Array(1), "v[0]");
    refusedAt(convert, /a/.exec("a"), "v.index");
    refusedAt(convert, { [Symbol("s")]: 1 }, "v[Symbol(s)]");
    refusedAt(convert, cycle, "v.self[0]");
  }
});

test("values that leave the agent must be JSON", () => {
  for (const value of [new Date(), new Map(), NaN, 1n, undefined, "\ud83d"]) refusedAt(plain, { a: [value] }, "v.a[0]");
  assert.deepEqual(plain({ $prism: "Date", absent: undefined }, "v"), { $prism: "Date" });
});

test("the digest ignores the order of keys and never changes", () => {
  assert.equal(digest([{ b: 1, a: [2] }]), digest([{ a: [2], b: 1 }]));
  assert.equal(digest(encode([{ b: new Date(0), a: 1 }], "v")).slice(0, 12), "7c9dc95670a0");
});

test("an integer that a number would round is parsed as a bigint", () => {
  assert.deepEqual(parse('{"a":[9007199254740993,9007199254740991,0.12345678901234568]}'), {
    a: [9007199254740993n, 9007199254740991, 0.12345678901234568],
  });
});

test("durations are milliseconds or text", () => {
  assert.deepEqual([milliseconds(-1), milliseconds(1.2), milliseconds("1h30m"), milliseconds("1.5s")], [0, 2, 5_400_000, 1500]);
  for (const bad of ["5", "5 weeks", "", NaN]) assert.throws(() => milliseconds(bad as number), UsageError);
});
