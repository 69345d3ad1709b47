// Requests to one shell, through the dashboard's relay to the exec API.

import { LoggedOutError, request } from "./login-state.js";

/**
 * @typedef {object} ExecEvent
 * @property {string} [exec]
 * @property {"stdout" | "stderr"} [stream]
 * @property {number} [offset]
 * @property {string} [text]
 * @property {string} [base64]
 * @property {{code: number | null, message: string | null}} [exit]
 * @property {{message: string, retryable: boolean}} [error]
 */

/** The server sends a keepalive every 15 seconds. */
const SILENCE_MS = 40_000;
const RETRY_FOR_MS = 30_000;
const TEMPORARY_STATUSES = [408, 429, 502, 503, 504];

/** A failure that repeating the request would not fix. */
export class PermanentError extends Error {}

/** Returns a valid exec ID. `crypto.randomUUID` does not exist on plain HTTP. */
export function randomId() {
  const bytes = crypto.getRandomValues(new Uint8Array(10));
  return `web-${Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("")}`;
}

/** @param {number} failures */
export function backOff(failures) {
  return new Promise((resolve) => setTimeout(resolve, Math.min(250 * 2 ** failures, 5000)));
}

export class ShellClient {
  /**
   * @param {string} pageUrl
   * @param {string} id
   */
  constructor(pageUrl, id) {
    this.pageUrl = pageUrl;
    this.id = id;
  }

  /**
   * @param {string} action
   * @param {Record<string, string | number>} query
   * @param {RequestInit} init
   */
  async #request(action, query, init) {
    const url = new URL(this.pageUrl, location.href);
    url.pathname += `/${this.id}/${action}`;
    for (const [name, value] of Object.entries(query)) url.searchParams.set(name, String(value));
    const response = await request(url, init);
    if (response.ok) return response;
    const { status, headers } = response;
    // A proxy's error page is not worth showing.
    const isText = headers.get("content-type")?.startsWith("text/plain");
    const message = isText ? await response.text() : `HTTP status ${status}`;
    throw TEMPORARY_STATUSES.includes(status) ? new Error(message) : new PermanentError(message);
  }

  /**
   * Retries temporary failures. The key makes the server apply repeated input only once.
   * @param {"start" | "input" | "resize" | "close"} action
   * @param {BodyInit} [body]
   */
  async post(action, body) {
    const query = { key: randomId() };
    const signal = AbortSignal.timeout(RETRY_FOR_MS);
    for (let failures = 0; ; failures++) {
      try {
        await this.#request(action, query, { method: "POST", body, signal });
        return;
      } catch (error) {
        if (error instanceof PermanentError || error instanceof LoggedOutError || signal.aborted) throw error;
        await backOff(failures);
      }
    }
  }

  /**
   * Yields events until the stream ends. Throws if it falls silent or the tab is hidden, because
   * browsers allow only six connections to one server.
   * @param {{stdout: number, stderr: number}} offsets
   * @returns {AsyncGenerator<ExecEvent>}
   */
  async *events(offsets) {
    const connection = new AbortController();
    const { signal } = connection;
    const disconnect = () => connection.abort();
    document.addEventListener("visibilitychange", disconnect, { signal });
    let watchdog = setTimeout(disconnect, SILENCE_MS);
    try {
      const query = { stdout_offset: offsets.stdout, stderr_offset: offsets.stderr };
      const { body } = await this.#request("events", query, { signal });
      if (!body) return;
      const reader = body.pipeThrough(new TextDecoderStream()).getReader();
      let partial = "";
      for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
        clearTimeout(watchdog);
        watchdog = setTimeout(disconnect, SILENCE_MS);
        const lines = (partial + chunk.value).split("\n");
        partial = (lines.pop() ?? "").trimStart();
        for (const line of lines) yield JSON.parse(line);
      }
    } finally {
      clearTimeout(watchdog);
      disconnect();
    }
  }
}
