// Sends one HTTP request, and reports whether a failed one can have arrived.

import { readFileSync } from "node:fs";
import type { ClientRequest, IncomingMessage } from "node:http";
import type { TLSSocket } from "node:tls";

import type { A2AErrorCode } from "./replies.ts";

export const BODY_BYTES_MAX = 8 << 20;
const CONNECT_MS = 10_000;

export interface FailureFields {
  code: A2AErrorCode;
  message: string;
  /** Whether the same request may succeed later. */
  isTransient?: boolean;
  /** Whether the peer has certainly not acted on the request. */
  isUnsent?: boolean;
  retryAfterMs?: number;
}

/** A request has failed. */
export class PeerFailure extends Error {
  readonly fields: FailureFields;

  constructor(code: A2AErrorCode, message: string, fields: Omit<FailureFields, "code" | "message"> = {}) {
    super(message);
    this.fields = { ...fields, code, message };
  }
}

export interface HttpRequest {
  url: string;
  headers: Record<string, string>;
  /** A request with a body is a POST. */
  body?: string;
  limitMs: number;
  ca?: string;
  signal: AbortSignal;
}

export interface HttpResponse {
  status: number;
  body: string;
  location?: string;
  retryAfter?: string;
}

/** The network and the clock. The test runner replaces both. */
export interface PeerNetwork {
  now(): number;
  exchange(request: HttpRequest): Promise<HttpResponse>;
}

export const realNetwork: PeerNetwork = { now: () => Date.now(), exchange };

/** Uses a new connection, because a failure on an idle one would leave the request in doubt. `fetch` would hide both. */
async function exchange({ url, headers, body, limitMs, ca, signal }: HttpRequest): Promise<HttpResponse> {
  const { host, protocol } = new URL(url);
  const isTls = protocol === "https:";
  const http = isTls ? process.getBuiltinModule("node:https") : process.getBuiltinModule("node:http");
  const options = { method: body === undefined ? "GET" : "POST", headers, signal, agent: false, ca: isTls ? readAuthority(ca) : undefined };
  const outgoing: ClientRequest = http.request(url, options);
  const progress = { isConnected: false, delay: undefined as string | undefined };
  const expireIn = (ms: number) =>
    setTimeout(() => {
      progress.delay = `it took more than ${Math.round(ms / 1000)}s`;
      outgoing.destroy();
    }, ms);
  let timer = expireIn(Math.min(limitMs, CONNECT_MS));
  outgoing.once("socket", (socket) =>
    socket.once(isTls ? "secureConnect" : "connect", () => {
      progress.isConnected = true;
      clearTimeout(timer);
      timer = expireIn(limitMs);
    }),
  );
  try {
    const incoming = await new Promise<IncomingMessage>((resolve, reject) => {
      outgoing.on("response", resolve).on("error", reject).end(body);
    });
    const { location, "retry-after": retryAfter } = incoming.headers;
    return { status: incoming.statusCode ?? 0, body: await readBody(incoming, host), location, retryAfter };
  } catch (error) {
    signal.throwIfAborted();
    if (error instanceof PeerFailure) throw error;
    const cause = progress.delay ?? ((error as Error).message || (error as NodeJS.ErrnoException).code);
    if (progress.isConnected) throw new PeerFailure("unreachable", `no answer from ${host}: ${cause}`, { isTransient: true });
    if ((outgoing.socket as TLSSocket | null)?.authorizationError) {
      const advice = "pass the file of its certificate authority as `ca`, and use a name in its certificate";
      throw new PeerFailure("untrusted", `cannot trust ${host}: ${cause}; ${advice}`, { isUnsent: true });
    }
    const advice = "check that the agent's `network` allows it";
    throw new PeerFailure("unreachable", `cannot reach ${host}: ${cause}; ${advice}`, { isTransient: true, isUnsent: true });
  } finally {
    clearTimeout(timer);
    outgoing.destroy();
  }
}

async function readBody(incoming: IncomingMessage, host: string): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of incoming as AsyncIterable<Buffer>) {
    bytes += chunk.length;
    if (bytes > BODY_BYTES_MAX) {
      throw new PeerFailure("too_large", `the response of ${host} exceeds 8 MiB; have the agent return large files as URLs`);
    }
    chunks.push(chunk);
  }
  return Buffer.concat(chunks).toString();
}

function readAuthority(file: string | undefined): Buffer | undefined {
  try {
    return file === undefined ? undefined : readFileSync(file);
  } catch (error) {
    const advice = "upload its PEM file with the agent";
    throw new PeerFailure("untrusted", `cannot load the certificate authority ${file}: ${String(error)}; ${advice}`, { isUnsent: true });
  }
}
