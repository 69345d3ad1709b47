// Answers read-only calls between the program's ticks.

import { ApiError, UsageError, describe, ignore } from "./errors.ts";
import { Scope, currentScope } from "./scope.ts";
import type { Session } from "./session.ts";
import { type Json, plain } from "./values.ts";

type Handler = (body: never) => unknown;

interface QueryCall {
  id: string;
  method: string;
  body: Json;
}

/**
 * Answers calls of `method` while the agent waits, without recording them. The handler must be synchronous and
 * must change nothing. Register it before the agent's first wait.
 */
export function query(method: string, handler: Handler): void {
  currentScope().session.queries.register(method, handler);
}

export class Queries {
  /** Resolves once Prism knows all registered names. */
  declared: Promise<unknown> = Promise.resolve();
  readonly #session: Session;
  readonly #handlers = new Map<string, Handler>();
  #names: Set<string>;
  #serving = false;

  constructor(session: Session) {
    this.#session = session;
    this.#names = new Set(session.started.queries);
    // Calls for a name that this code has dropped must still go somewhere.
    if (this.#names.size > 0) this.#start();
  }

  register(method: string, handler: Handler): void {
    if (!this.#session.started.features?.includes("queries")) {
      throw new UsageError("read-only methods need a newer Prism; upgrade all servers and this agent's node");
    }
    this.#handlers.set(method, handler);
    if (!this.#names.has(method)) this.#declare([...this.#names, method]);
    this.#start();
  }

  #declare(methods: string[]): void {
    this.#names = new Set(methods);
    this.declared = this.declared.then(() => this.#session.connection.send("query", { methods }));
    this.declared.catch(ignore);
  }

  #start(): void {
    if (!this.#serving) this.#serve().catch((error: unknown) => this.#session.fail(error));
    this.#serving = true;
  }

  async #serve(): Promise<never> {
    const { connection, dispatcher } = this.#session;
    for (;;) {
      await this.declared;
      const { call } = await connection.send<{ call: QueryCall | null }>("query", {});
      if (!call) continue;
      const outcome = await new Promise<object | undefined>((resolve) => dispatcher.whenWaiting(() => resolve(this.#answer(call))));
      if (!outcome) continue;
      await connection.send("query", { reply: { call: call.id, ...outcome } }).catch((error: unknown) => {
        if (!(error instanceof ApiError)) throw error;
        return connection.send("query", { reply: { call: call.id, error: describe(error) } });
      });
    }
  }

  #answer({ method, body }: QueryCall): object | undefined {
    const handler = this.#handlers.get(method);
    if (!handler) {
      this.#declare([...this.#handlers.keys()]);
      return undefined;
    }
    try {
      return { result: plain(read(this.#session, () => handler(body as never)), "result") };
    } catch (error) {
      this.#session.environment.log(`the read-only method ${method} failed`, error);
      return { error: describe(error) };
    }
  }
}

/** Runs code that may not use steps. */
export function read(session: Session, handler: () => unknown): unknown {
  const scope = new Scope(session);
  scope.reading = true;
  const result = scope.enter(handler);
  if (!(result instanceof Promise)) return result;
  result.catch(ignore);
  throw new UsageError("a read-only method returned a promise; make it synchronous");
}
