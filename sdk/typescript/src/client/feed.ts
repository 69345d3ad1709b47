// Reads an agent's feed, and resumes it after a lost connection.

import type { IncomingMessage } from "node:http";

import { ApiError } from "../errors.ts";
import { parse } from "../values.ts";
import { EVENT_TYPES, type FeedEvent } from "./events.ts";
import { type Gateway, RETRY_DELAYS_MS, pause } from "./gateway.ts";

export interface FollowOptions {
  /** Continue after this position, from `Feed.lastEventId`. */
  lastEventId?: string;
  /** Stops the iteration, which then rejects with the signal's reason. */
  signal?: AbortSignal;
}

/** An agent's events, for `for await`. Leaving the loop closes the connection. */
export class Feed implements AsyncIterable<FeedEvent> {
  /** The position after the latest event that was returned. */
  lastEventId: string | undefined;
  readonly #gateway: Gateway;
  readonly #route: string;
  readonly #signal: AbortSignal | undefined;

  /** @internal */
  constructor(gateway: Gateway, route: string, { lastEventId, signal }: FollowOptions) {
    this.lastEventId = lastEventId;
    this.#gateway = gateway;
    this.#route = route;
    this.#signal = signal;
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<FeedEvent, void> {
    // The gateway retries connections that do not open. This counts those that end before an event.
    for (let failures = 0; ; failures++) {
      const headers = { accept: "text/event-stream", ...(this.lastEventId && { "last-event-id": this.lastEventId }) };
      const incoming = await this.#gateway.open({ route: this.#route, headers, signal: this.#signal });
      if (incoming.statusCode === 204) return void incoming.resume();
      for await (const { id, event: type = "", data = "{}" } of blocks(incoming)) {
        this.#signal?.throwIfAborted();
        this.lastEventId = id ?? this.lastEventId;
        // Positions and the events of newer servers are skipped.
        if (!EVENT_TYPES.includes(type)) continue;
        failures = 0;
        const fields = Object.entries(parse(data) as object).filter(([, value]) => value !== null);
        yield { ...Object.fromEntries(fields), type } as FeedEvent;
        if (type === "end") return;
      }
      const wait = RETRY_DELAYS_MS[failures + 1];
      if (wait === undefined) throw new ApiError("unreachable", `${this.#route} keeps closing before it sends an event`);
      await pause(wait, this.#signal);
    }
  }
}

/** Yields the fields of each complete server-sent event, until the response ends or breaks. */
async function* blocks(incoming: IncomingMessage): AsyncGenerator<Record<string, string | undefined>> {
  let [rest, fields] = ["", new Map<string, string>()];
  try {
    for await (const piece of incoming.setEncoding("utf8")) {
      const lines = (rest + String(piece)).split(/\r?\n/);
      rest = lines.pop() ?? "";
      for (const line of lines) {
        const [, name = "", value = ""] = /^([^:]*):? ?(.*)$/s.exec(line) ?? [];
        if (line) {
          fields.set(name, value);
        } else {
          yield Object.fromEntries(fields);
          fields = new Map();
        }
      }
    }
  } catch {
    // The caller reconnects.
  }
}
