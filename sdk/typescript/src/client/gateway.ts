// Sends a client's requests, and repeats them through a short outage.

import type { IncomingMessage } from "node:http";
import { setTimeout as delay } from "node:timers/promises";

import { ApiError, PrismError } from "../errors.ts";
import { PROXY_STATUSES, type Response, type Server, type ServerOptions, type ServerRequest } from "../transport.ts";
import { parseError, readAll, server } from "../transport.ts";
import { parse } from "../values.ts";

/** The waits before each retry, which span a minute. */
export const RETRY_DELAYS_MS = [0, 100, 500, 1000, 2000, 4000, 8000, 15_000, 15_000, 15_000];

/** An error after which the same request may succeed. */
class Outage extends ApiError {}

/** Rejects with the reason of `signal`, as `fetch` does. */
export async function pause(milliseconds: number, signal: AbortSignal | undefined): Promise<void> {
  await delay(milliseconds, undefined, { signal }).catch(() => signal?.throwIfAborted());
}

export class Gateway {
  readonly #server: Server;
  #reached = false;

  constructor(options: ServerOptions) {
    this.#server = server(options, "prismctl token create NAME --role submitter");
  }

  /** Returns the decoded response. A request with a body needs an idempotency key. */
  json<View>(request: ServerRequest): Promise<View> {
    return this.#withRetries(request, async (incoming) => {
      const response = await readAll(incoming);
      // Behind a proxy, a long wait sends status 200 before its outcome is known.
      if (response.status !== 200 || parseError(response.text).retryable !== undefined) throw refusal(response);
      return parse(response.text) as View;
    });
  }

  /** Returns a response whose body the caller reads in pieces. */
  open(request: ServerRequest): Promise<IncomingMessage> {
    return this.#withRetries(request, async (incoming) => {
      if (incoming.statusCode === 200 || incoming.statusCode === 204) return incoming;
      throw refusal(await readAll(incoming));
    });
  }

  async #withRetries<T>(request: ServerRequest, read: (incoming: IncomingMessage) => Promise<T>): Promise<T> {
    for (let failures = 0; ; failures++) {
      try {
        const incoming = await this.#server.begin(request);
        this.#reached = true;
        return await read(incoming);
      } catch (error) {
        request.signal?.throwIfAborted();
        const known = error instanceof PrismError ? error : this.#lost(error);
        const wait = RETRY_DELAYS_MS[failures];
        if (!(known instanceof Outage) || wait === undefined) throw known;
        await pause(wait, request.signal);
      }
    }
  }

  #lost(error: unknown): ApiError {
    // A server that has never answered probably has another address.
    const isWrong = !this.#reached && ["ECONNREFUSED", "ENOTFOUND"].includes((error as NodeJS.ErrnoException).code ?? "");
    return new (isWrong ? ApiError : Outage)("unreachable", `cannot reach ${this.#server.url.origin}: ${String(error)}`);
  }
}

function refusal({ status, text }: Response): ApiError {
  const { reason = `http_${status}`, message = text.slice(0, 200), retryable = true, cause } = parseError(text);
  // A full mailbox can last as long as a parked agent does.
  const passes = retryable && reason !== "mailbox_full" && (status === 200 || PROXY_STATUSES.includes(status));
  return new (passes ? Outage : ApiError)(reason, message, cause);
}
