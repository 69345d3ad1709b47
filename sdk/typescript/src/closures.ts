// Finds the objects that a function can reach through its variables, because it may put one into an actor's state.
//
// A replay skips the function. It must insert that same object, or a later change through the variable would be lost.

import type { Runtime } from "node:inspector";

import { type Path, itemsOf, kindOf, valueAt } from "./containers.ts";

// A function may pass the work on to helpers.
const DEPTH_MAX = 3;
// The parts of a larger table count as new objects.
const OBJECTS_MAX = 100_000;
const EXCHANGE = "prism.closure";

interface Exchange {
  code: unknown;
  scopes?: { description: string; object: Record<string, unknown> }[];
}

/** Returns the variables that a function names. Only V8's inspector can read them, and this session opens no port. */
function freeVariables(code: unknown): Map<string, unknown> {
  const session = new (process.getBuiltinModule("node:inspector").Session)();
  const post = <Reply>(method: string, params: object): Reply => {
    let reply: [Error | null, unknown] = [new Error(`the inspector did not answer ${method}`), undefined];
    session.post(method, params, (error, result) => (reply = [error, result]));
    if (reply[0]) throw reply[0];
    return reply[1] as Reply;
  };
  const [exchange, expression]: [Exchange, string] = [{ code }, `globalThis[Symbol.for("${EXCHANGE}")]`];
  session.connect();
  try {
    Reflect.set(globalThis, Symbol.for(EXCHANGE), exchange);
    const { objectId } = post<Runtime.EvaluateReturnType>("Runtime.evaluate", { expression: `${expression}.code` }).result;
    const { internalProperties } = post<Runtime.GetPropertiesReturnType>("Runtime.getProperties", { objectId, ownProperties: true });
    const scopes = internalProperties?.find(({ name }) => name === "[[Scopes]]")?.value?.objectId;
    if (scopes) post("Runtime.callFunctionOn", { objectId: scopes, functionDeclaration: `function () { ${expression}.scopes = this; }` });
  } finally {
    Reflect.deleteProperty(globalThis, Symbol.for(EXCHANGE));
    session.disconnect();
  }
  const scopes = Array.from(exchange.scopes ?? [], ({ object }) => object).filter((object) => object !== globalThis);
  const names = new Set(Function.prototype.toString.call(code).match(/[\p{ID_Start}$_][\p{ID_Continue}$]*/gu));
  const found = new Map<string, unknown>();
  for (const name of names) {
    const scope = scopes.find((object) => Object.hasOwn(object, name));
    if (scope) found.set(name, scope[name]);
  }
  return found;
}

/** Throws if this Node.js has no inspector, or may not use it. */
function objectsOf(code: unknown): Record<string, unknown> {
  const objects: Record<string, unknown> = {};
  const helpers = new Map<unknown, string[]>([[code, []]]);
  for (const [helper, route] of helpers) {
    for (const [name, value] of freeVariables(helper)) {
      if (kindOf(value)) objects[[...route, name].join(".")] = value;
      else if (typeof value === "function" && route.length + 1 < DEPTH_MAX && !helpers.has(value)) helpers.set(value, [...route, name]);
    }
  }
  return objects;
}

/** The objects in the variables of a function and its helpers. Reading them takes milliseconds, so it waits for the first use. */
export class Closure {
  readonly #code: unknown;
  #objects: object | undefined;
  #paths: Map<unknown, Path> | undefined;

  constructor(code: unknown) {
    this.#code = code;
  }

  get #variables(): object {
    return (this.#objects ??= objectsOf(this.#code));
  }

  /** Returns the path to an object, unless it leads through the state. */
  pathOf(object: unknown, isInState: (value: unknown) => boolean): Path | undefined {
    if (this.#paths) return this.#paths.get(object);
    const paths = (this.#paths = new Map<unknown, Path>([[this.#variables, []]]));
    for (const [parent, path] of paths) {
      const [items, isRecord] = [itemsOf(parent as object), kindOf(parent) === "Object"];
      for (const [at, item] of items.entries()) {
        const isNew = kindOf(item) && !paths.has(item) && !isInState(item) && paths.size < OBJECTS_MAX;
        if (isNew) paths.set(item, [...path, isRecord ? (items[at - 1] as string) : at]);
      }
    }
    return paths.get(object);
  }

  at(path: Path): unknown {
    return valueAt(this.#variables, path);
  }
}
