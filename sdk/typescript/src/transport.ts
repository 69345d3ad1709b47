// HTTP connections to the agent's socket or to a server. `fetch` would end long waits with its timeouts.

import { readFileSync } from "node:fs";
import type { Agent, RequestOptions, request } from "node:http";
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

/** Where an external agent's program finds its server. Each default is an environment variable. */
export interface ServerOptions {
  /** The server's URL. Default: `PRISM_API`. */
  api?: string;
  /** A token from `prismctl agent token NAME --for program`. Default: `PRISM_TOKEN`. */
  token?: string;
  /** Default: `PRISM_NAMESPACE`, or else the token's. */
  namespace?: string;
  /** The file of the server's certificate authority. Default: `PRISM_CA`. */
  ca?: string;
}

const POOL = { keepAlive: true, maxFreeSockets: 16 };
// A server ends a long poll after 30 seconds.
const SERVER_TIMEOUT_MS = 90_000;

function exchange(send: typeof request, options: RequestOptions & { agent: Agent }, body: string): Promise<Response> {
  return new Promise((resolve, reject) => {
    const outgoing = send({ ...options, method: "POST" }, (incoming) => {
      const chunks: Buffer[] = [];
      incoming.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject);
      incoming.on("end", () => resolve({ status: incoming.statusCode ?? 0, text: Buffer.concat(chunks).toString() }));
    });
    outgoing.on("timeout", () => outgoing.destroy(new Error("the server did not answer")));
    outgoing.on("error", (error) => {
      const advice = "set PRISM_CA to the file of its certificate authority";
      const untrusted = (outgoing.socket as TLSSocket | null)?.authorizationError;
      reject(untrusted ? new UsageError(`cannot trust ${outgoing.host}: ${error.message}; ${advice}`) : error);
    });
    outgoing.end(body);
  });
}

/** Connects a program that Prism started. */
export function socketTransport(socketPath: string): Transport {
  const http = process.getBuiltinModule("node:http");
  const agent = new http.Agent(POOL);
  return {
    address: socketPath,
    post: (call, body) => exchange(http.request, { agent, socketPath, path: `/v1/${call}` }, body),
    close: () => agent.destroy(),
  };
}

/** Connects the program of an external agent. */
export function serverTransport(name: string, options: ServerOptions): Transport {
  const { env } = process;
  const { api = env.PRISM_API ?? "", namespace = env.PRISM_NAMESPACE, ca = env.PRISM_CA } = options;
  const [url, token] = [URL.parse(api), (options.token ?? env.PRISM_TOKEN ?? "").trim()];
  if (!url || !["http:", "https:"].includes(url.protocol)) {
    throw new UsageError(`invalid server address ${JSON.stringify(api)}; set PRISM_API to https://HOST:PORT`);
  }
  if (!/^[!-~]+$/.test(token)) {
    throw new UsageError(`no valid token; set PRISM_TOKEN to one from \`prismctl agent token ${name} --for program\``);
  }
  const http = url.protocol === "https:" ? process.getBuiltinModule("node:https") : process.getBuiltinModule("node:http");
  const agent = new http.Agent({ ...POOL, ...(ca && url.protocol === "https:" ? { ca: readFileSync(ca) } : {}) });
  const headers = { authorization: `Bearer ${token}`, "content-type": "application/json" };
  const target = { agent, headers, hostname: url.hostname.replace(/^\[|\]$/g, ""), port: url.port, timeout: SERVER_TIMEOUT_MS };
  const prefix = `${url.pathname.replace(/\/+$/, "")}/api/v1/agents/${encodeURIComponent(name)}`;
  return {
    address: url.origin,
    async post(call, body, fence) {
      const query = new URLSearchParams({ ...(namespace && { namespace }), ...(fence && { fence: String(fence) }) });
      try {
        return await exchange(http.request, { ...target, path: `${prefix}/${call}?${query.toString()}` }, body);
      } catch (error) {
        // A server that has never answered probably has another address.
        if (fence !== undefined || error instanceof PrismError) throw error;
        throw new ApiError("unreachable", `cannot reach ${url.origin}: ${String(error)}`);
      }
    },
    close: () => agent.destroy(),
  };
}
