// HTTP connections to the agent's socket or to a server. `fetch` would end long waits with its timeouts.

import { readFileSync } from "node:fs";
import type { Agent, IncomingMessage, RequestOptions, request } from "node:http";
import type { TLSSocket } from "node:tls";

import { ApiError, PrismError, UsageError } from "./errors.ts";

export interface Response {
  status: number;
  text: string;
}

export interface Transport {
  readonly address: string;
  /** Sends a call. After a rejection that is no `PrismError`, a resend may succeed. */
  post(call: string, body: string, fence: number | undefined): Promise<Response>;
  close(): void;
}

/** Where a client or an external agent's program finds its server. Each default is an environment variable. */
export interface ServerOptions {
  /** The server's URL. Default: `PRISM_API`. */
  api?: string;
  /** An external agent gets one from `prismctl agent token NAME --for program`. Default: `PRISM_TOKEN`. */
  token?: string;
  /** Default: `PRISM_NAMESPACE`, or else the token's. */
  namespace?: string;
  /** The file of the server's certificate authority. Default: `PRISM_CA`. */
  ca?: string;
}

export const PROXY_STATUSES = [429, 502, 503, 504];
const LOOPBACK = /^(localhost|127(\.\d+){3}|\[::1\])$/;
const POOL = { keepAlive: true, maxFreeSockets: 16 };
// A server ends a long poll after 30 seconds.
const SERVER_TIMEOUT_MS = 90_000;

/** Resolves when the response begins. */
function begin(send: typeof request, options: RequestOptions, body: string | undefined): Promise<IncomingMessage> {
  return new Promise((resolve, reject) => {
    const outgoing = send(options, resolve);
    outgoing.on("timeout", () => outgoing.destroy(new Error("the server did not answer")));
    outgoing.on("error", (error) => {
      const advice = "set PRISM_CA to the file of its certificate authority";
      const untrusted = (outgoing.socket as TLSSocket | null)?.authorizationError;
      reject(untrusted ? new UsageError(`cannot trust ${outgoing.host}: ${error.message}; ${advice}`) : error);
    });
    outgoing.end(body);
  });
}

export function readAll(incoming: IncomingMessage): Promise<Response> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    incoming.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject);
    incoming.on("end", () => resolve({ status: incoming.statusCode ?? 0, text: Buffer.concat(chunks).toString() }));
  });
}

/** Connects a program that Prism started. */
export function socketTransport(socketPath: string): Transport {
  const http = process.getBuiltinModule("node:http");
  const agent = new http.Agent(POOL);
  return {
    address: socketPath,
    post: (call, body) => begin(http.request, { agent, socketPath, method: "POST", path: `/v1/${call}` }, body).then(readAll),
    close: () => agent.destroy(),
  };
}

/** A request for a route under `/api/v1`. With a `body` it is a POST. */
export interface ServerRequest {
  route: string;
  query?: Record<string, string | undefined>;
  headers?: Record<string, string>;
  body?: string;
  signal?: AbortSignal;
}

export interface Server {
  readonly url: URL;
  begin(request: ServerRequest): Promise<IncomingMessage>;
  close(): void;
}

/** `tokenCommand` is the command that an error recommends for getting a token. */
export function server(options: ServerOptions, tokenCommand: string): Server {
  const { env } = process;
  const { api = env.PRISM_API ?? "", namespace = env.PRISM_NAMESPACE, ca = env.PRISM_CA } = options;
  const [url, token] = [URL.parse(api), (options.token ?? env.PRISM_TOKEN ?? "").trim()];
  if (!url || !["http:", "https:"].includes(url.protocol)) {
    throw new UsageError(`invalid server address ${JSON.stringify(api)}; set PRISM_API to https://HOST:PORT`);
  }
  if (!/^[!-~]+$/.test(token)) throw new UsageError(`no valid token; set PRISM_TOKEN to one from \`${tokenCommand}\``);
  if (url.protocol === "http:" && !LOOPBACK.test(url.hostname) && env.PRISM_CLEAR_TEXT !== "1") {
    throw new UsageError(`${url.origin} is not encrypted; use https, or set PRISM_CLEAR_TEXT=1`);
  }
  const http = url.protocol === "https:" ? process.getBuiltinModule("node:https") : process.getBuiltinModule("node:http");
  const agent: Agent = new http.Agent({ ...POOL, ...(ca && url.protocol === "https:" ? { ca: readFileSync(ca) } : {}) });
  const target = { agent, hostname: url.hostname.replace(/^\[|\]$/g, ""), port: url.port, timeout: SERVER_TIMEOUT_MS };
  return {
    url,
    begin({ route, query, headers: given, body, signal }) {
      const pairs = Object.entries({ namespace, ...query }).filter((pair): pair is [string, string] => Boolean(pair[1]));
      const path = `${url.pathname.replace(/\/+$/, "")}/api/v1/${route}?${new URLSearchParams(pairs).toString()}`;
      const headers = { authorization: `Bearer ${token}`, "content-type": "application/json", ...given };
      return begin(http.request, { ...target, method: body === undefined ? "GET" : "POST", path, headers, signal }, body);
    },
    close: () => agent.destroy(),
  };
}

/** Connects the program of an external agent. */
export function serverTransport(name: string, options: ServerOptions): Transport {
  const { url, begin, close } = server(options, `prismctl agent token ${name} --for program`);
  return {
    address: url.origin,
    async post(call, body, fence) {
      const route = `agents/${encodeURIComponent(name)}/${call}`;
      try {
        return await readAll(await begin({ route, query: { fence: fence?.toString() }, body }));
      } catch (error) {
        // A server that has never answered probably has another address.
        if (fence !== undefined || error instanceof PrismError) throw error;
        throw new ApiError("unreachable", `cannot reach ${url.origin}: ${String(error)}`);
      }
    },
    close,
  };
}

/** The fields of an error response. A proxy's response has none. */
export function parseError(text: string): { reason?: string; cause?: string; message?: string; retryable?: boolean } {
  try {
    return (JSON.parse(text) as object | null) ?? {};
  } catch {
    return {};
  }
}
