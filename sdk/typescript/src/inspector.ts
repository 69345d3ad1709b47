// Reads what only V8's inspector can: the variables of a function, private fields and the result of a promise.

import type { Runtime } from "node:inspector";

const EXCHANGE = "prism.inspector";

type Properties = Partial<Record<"internalProperties" | "privateProperties", Runtime.InternalPropertyDescriptor[]>>;

/** Returns the private and internal properties of an object, such as `#cache` and `[[Scopes]]`, that hold objects. */
export function hiddenProperties(object: unknown): Map<string, unknown> {
  // This session opens no port. It throws if Node.js has no inspector, or may not use it.
  const session = new (process.getBuiltinModule("node:inspector").Session)();
  const post = <Reply>(method: string, params: object): Reply => {
    let reply: [Error | null, unknown] = [new Error(`the inspector did not answer ${method}`), undefined];
    session.post(method, params, (error, result) => (reply = [error, result]));
    if (reply[0]) throw reply[0];
    return reply[1] as Reply;
  };
  const [found, exchange] = [new Map<string, unknown>(), `globalThis[Symbol.for("${EXCHANGE}")]`];
  session.connect();
  try {
    Reflect.set(globalThis, Symbol.for(EXCHANGE), { object, found });
    const { objectId } = post<Runtime.EvaluateReturnType>("Runtime.evaluate", { expression: `${exchange}.object` }).result;
    const reply = post<Properties>("Runtime.getProperties", { objectId, ownProperties: true });
    for (const { name, value } of [...(reply.internalProperties ?? []), ...(reply.privateProperties ?? [])]) {
      if (!value?.objectId || name === "[[Prototype]]") continue;
      const functionDeclaration = `function (name) { ${exchange}.found.set(name, this); }`;
      post("Runtime.callFunctionOn", { objectId: value.objectId, functionDeclaration, arguments: [{ value: name }] });
    }
  } finally {
    Reflect.deleteProperty(globalThis, Symbol.for(EXCHANGE));
    session.disconnect();
  }
  return found;
}

/** Returns the outer variables that a function names, or the target and the arguments of a bound function. */
export function freeVariables(code: unknown): Map<string, unknown> {
  const hidden = hiddenProperties(code);
  const chain = hidden.get("[[Scopes]]") as ArrayLike<{ object: Record<string, unknown> }> | undefined;
  if (!chain) return hidden;
  const scopes = Array.from(chain, ({ object }) => object).filter((object) => object !== globalThis);
  const found = new Map<string, unknown>();
  for (const name of new Set(sourceOf(code).match(/[\p{ID_Start}$_][\p{ID_Continue}$]*/gu))) {
    const scope = scopes.find((object) => Object.hasOwn(object, name));
    if (scope) found.set(name, scope[name]);
  }
  return found;
}

export function sourceOf(code: unknown): string {
  return Function.prototype.toString.call(code);
}
