// Converts values to JSON, and refuses those that would come back different.
//
// Values that only this agent reads again use tags for common types. Values that leave it are plain JSON.
// Journals outlive SDK versions, so the tags and the digest must not change.

import { createHash } from "node:crypto";

import { ValueError } from "./errors.ts";

/** A value that JSON can represent. */
export type Json = null | boolean | number | string | Json[] | { [key: string]: Json };

const TAG = "$prism";
// Prism accepts 100 levels, and a request adds a few.
const DEPTH_MAX = 90;
export const VALUE_BYTES_MAX = 16 << 20;

/** Returns JSON from which `decode` rebuilds the value. */
export function encode(value: unknown, path: string, depth = 0): Json {
  return new Encoder(true).value(value, path, depth);
}

/** Returns the size of a value as JSON text. */
export function jsonBytes(json: unknown): number {
  return Buffer.byteLength(JSON.stringify(json));
}

/** Whether `encode` turns a value into an object with the same keys. */
export function isPlainRecord(value: unknown): value is object {
  if (typeof value !== "object" || value === null || Object.getPrototypeOf(value) !== Object.prototype) return false;
  return Reflect.ownKeys(value).every((key) => typeof key === "string" && key !== TAG && key.isWellFormed());
}

/** Returns a copy of a value that must be JSON already. `undefined` becomes `null`. */
export function plain(value: unknown, path: string): Json {
  return new Encoder(false).value(value ?? null, path, 0);
}

class Encoder {
  readonly #tags: boolean;
  readonly #open = new Set<object>();

  constructor(tags: boolean) {
    this.#tags = tags;
  }

  value(value: unknown, path: string, depth: number): Json {
    switch (typeof value) {
      case "boolean":
        return value;
      case "string":
        if (value.isWellFormed()) return value;
        return this.#tag(path, "text with a lone surrogate", "utf16", () => Buffer.from(value, "utf16le").toString("base64"));
      case "number":
        if (Object.is(value, -0)) return this.#tags ? { [TAG]: "number", value: "-0" } : 0;
        return Number.isFinite(value) ? value : this.#tag(path, String(value), "number", () => String(value));
      case "bigint":
        return this.#tag(path, "a bigint", "bigint", () => String(value));
      case "undefined":
        return this.#tag(path, "undefined", "undefined", () => null);
      case "object": {
        if (value === null) return null;
        if (this.#open.has(value)) throw new ValueError(path, "contains itself; remove the cycle");
        if (depth > DEPTH_MAX) throw new ValueError(path, `is nested more than ${DEPTH_MAX} levels deep; flatten it`);
        this.#open.add(value);
        const json = this.#object(value, path, depth);
        this.#open.delete(value);
        return json;
      }
      default:
        throw new ValueError(path, `is a ${typeof value}, which cannot be stored; use plain data`);
    }
  }

  #tag(path: string, noun: string, tag: string, value: () => Json): Json {
    if (!this.#tags) throw new ValueError(path, `is ${noun}, which JSON cannot represent; convert it first`);
    return { [TAG]: tag, value: value() };
  }

  #object(value: object, path: string, depth: number): Json {
    const prototype = Object.getPrototypeOf(value) as { constructor?: { name: string } } | null;
    const list = (items: Iterable<unknown>) => [...items].map((item, at) => this.value(item, `${path}[${at}]`, depth + 2));
    const bytes = () => Buffer.from(value as Uint8Array).toString("base64");
    if (prototype === null || prototype === Object.prototype) return this.#record(value, path, depth);
    if (prototype === Array.prototype) return this.#array(value as unknown[], path, depth);
    if (prototype === Buffer.prototype) return this.#tag(path, "a Buffer", "Buffer", bytes);
    if (prototype === Uint8Array.prototype) return this.#tag(path, "a Uint8Array", "Uint8Array", bytes);
    if (Object.keys(value).length === 0) {
      if (prototype === Date.prototype) return this.#tag(path, "a Date", "Date", () => (value as Date).toJSON());
      if (prototype === Map.prototype) return this.#tag(path, "a Map", "Map", () => list(value as Map<unknown, unknown>));
      if (prototype === Set.prototype) return this.#tag(path, "a Set", "Set", () => list(value as Set<unknown>));
    }
    const noun = value instanceof Promise ? "a promise; await it first" : undefined;
    const name = prototype.constructor?.name ?? "a class";
    throw new ValueError(path, `is ${noun ?? `an instance of ${name}, which would not come back; use plain data`}`);
  }

  #array(items: unknown[], path: string, depth: number): Json {
    const json = [];
    for (let at = 0; at < items.length; at++) {
      if (!(at in items)) throw new ValueError(`${path}[${at}]`, "is a hole in an array; fill it");
      json.push(this.value(items[at], `${path}[${at}]`, depth + 1));
    }
    const extra = Object.keys(items)[items.length];
    if (extra !== undefined) throw new ValueError(member(path, extra), "is a property of an array; copy the items");
    return json;
  }

  #record(value: object, path: string, depth: number): Json {
    const symbol = Object.getOwnPropertySymbols(value).find((key) => Object.prototype.propertyIsEnumerable.call(value, key));
    if (symbol) throw new ValueError(`${path}[${String(symbol)}]`, "has a symbol as its key; use a string");
    const entries: [string, Json][] = [];
    for (const [key, item] of Object.entries(value)) {
      if (!key.isWellFormed()) throw new ValueError(path, "has a key with a lone surrogate; call toWellFormed on it");
      if (item !== undefined) entries.push([key, this.value(item, member(path, key), depth + 1)]);
    }
    const json = Object.fromEntries(entries);
    return this.#tags && TAG in json ? { [TAG]: "object", value: json } : json;
  }
}

function member(path: string, key: string): string {
  return /^[A-Za-z_$][\w$]*$/.test(key) ? `${path}.${key}` : `${path}[${JSON.stringify(key)}]`;
}

const DECODERS: Record<string, (value: never) => unknown> = {
  utf16: (text: string) => Buffer.from(text, "base64").toString("utf16le"),
  number: Number,
  bigint: BigInt,
  undefined: () => undefined,
  Buffer: (text: string) => Buffer.from(text, "base64"),
  Uint8Array: (text: string) => new Uint8Array(Buffer.from(text, "base64")),
  Date: (text: string | null) => new Date(text ?? NaN),
  Map: (entries: Json) => new Map(decode(entries) as [unknown, unknown][]),
  Set: (items: Json) => new Set(decode(items) as unknown[]),
  object: decodeFields,
  edited: decode,
};

/** Rebuilds a value. The result shares nothing with `json`. */
export function decode(json: Json): unknown {
  if (typeof json !== "object" || json === null) return json;
  if (Array.isArray(json)) return json.map(decode);
  const tag = json[TAG];
  const decoder = typeof tag === "string" && Object.hasOwn(DECODERS, tag) ? DECODERS[tag] : undefined;
  return decoder ? decoder(json.value as never) : decodeFields(json);
}

function decodeFields(json: Record<string, Json>): unknown {
  return Object.fromEntries(Object.entries(json).map(([key, item]) => [key, decode(item)]));
}

/** Returns a digest that does not depend on the order of keys. */
export function digest(json: unknown): string {
  const sorted = (_: string, value: unknown) =>
    typeof value === "object" && value !== null && !Array.isArray(value)
      ? Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
      : value;
  return createHash("sha256").update(JSON.stringify(json, sorted)).digest("hex");
}

/** Parses JSON. An integer from another language that a number would round becomes a bigint. */
export function parse(text: string): unknown {
  if (!/[:,[]\s*-?\d{16}/.test(text)) return JSON.parse(text);
  return JSON.parse(text, (_, value: unknown, context?: { source?: string }) => {
    const source = typeof value === "number" ? context?.source : undefined;
    return source && /^-?\d{16,}$/.test(source) && String(value) !== source ? BigInt(source) : value;
  });
}
