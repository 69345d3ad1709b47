// A remote agent's address and credentials. Requests never leave the origin that the program named.

import { UsageError } from "../errors.ts";
import { digest } from "../values.ts";
import { type HttpRequest, type HttpResponse, PeerFailure, type PeerNetwork } from "./network.ts";

export const CARD_PATH = "/.well-known/agent-card.json";
const LOCAL_HOST = /^(localhost|127(\.\d+){3}|\[::1\]|host\.(prism|docker)\.internal)$/;
const REDIRECTS_MAX = 3;
const QUOTE_CHARS_MAX = 1000;

export interface PeerOptions {
  /** A bearer token. It is not recorded, so it may change between runs. */
  token?: string;
  /** Further headers, such as an API key. They are treated like the token. */
  headers?: Record<string, string>;
  /** The file of the server's certificate authority. Default: the system's. */
  ca?: string;
  /** The URL for requests, instead of the card's. It gets the token too. */
  endpoint?: string;
}

/** Returns the origin of an HTTP URL, or nothing if it is invalid or has a login. */
export function originOf(text: string): string | undefined {
  const url = /^https?:\/\/[!-~]+$/i.test(text) ? URL.parse(text) : null;
  return url && !url.username && !url.password ? url.origin : undefined;
}

/** Returns the URL below which an agent has its card. */
export function baseOf(url: string): string {
  return (url.endsWith(CARD_PATH) ? url.slice(0, -CARD_PATH.length) : url).replace(/\/+$/, "");
}

/** Where requests go, and the headers that they carry. */
export class PeerAddress {
  readonly url: string;
  readonly endpoint: string | undefined;
  readonly #ca: string | undefined;
  readonly #headers: Record<string, string>;

  constructor(url: string, { token, headers = {}, ca, endpoint }: PeerOptions) {
    if (token?.trim() === "") throw new UsageError("the token is empty; check the agent's `secrets`, or leave out `token`");
    const given = Object.entries({ ...headers, ...(token && { authorization: `Bearer ${token.trim()}` }) });
    if (!given.every(([name, value]) => /^[\w-]+$/.test(name) && typeof value === "string" && /^[ -~]+$/.test(value.trim()))) {
      throw new UsageError("invalid token or header; use one line of ASCII text");
    }
    this.#headers = Object.fromEntries(given.map(([name, value]) => [name.toLowerCase(), value.trim()]));
    this.#ca = ca;
    this.url = typeof url === "string" ? baseOf(url) : "";
    this.endpoint = endpoint;
    for (const address of [this.url, endpoint ?? this.url]) {
      // The error omits the URL, which may hold a credential.
      if (!originOf(address) || /[?#]/.test(address)) {
        throw new UsageError("invalid agent URL; use https://HOST/PATH, without a login or a query");
      }
      const { protocol, hostname } = new URL(address);
      if (given.length > 0 && protocol === "http:" && !LOCAL_HOST.test(hostname) && process.env.PRISM_CLEAR_TEXT !== "1") {
        throw new UsageError(`${address} would get the token unencrypted; use https, or set PRISM_CLEAR_TEXT=1`);
      }
    }
  }

  /** Returns a short hash that changes with the credentials. */
  fingerprint(salt: string): string {
    return digest([salt, this.#headers]).slice(0, 8);
  }

  /** Prepares the peer's text for the journal and the log. A server may echo a credential. */
  quote(text: unknown): string {
    let quoted = typeof text === "string" ? text : "no text";
    for (const value of Object.values(this.#headers)) {
      const secret = value.slice(value.lastIndexOf(" ") + 1);
      if (secret.length >= 6) quoted = quoted.replaceAll(secret, "***");
    }
    return quoted.slice(0, QUOTE_CHARS_MAX).toWellFormed().replace(/\p{Cc}+/gu, " ").trim();
  }

  /** Sends a request. Redirects are followed within its origin, if they keep the method. */
  async request(network: PeerNetwork, request: Omit<HttpRequest, "ca">): Promise<HttpResponse> {
    const isPost = request.body !== undefined;
    const types = { accept: "application/json", ...(isPost && { "content-type": "application/json" }) };
    const headers = { ...this.#headers, ...request.headers, ...types };
    for (let [url, redirects] = [request.url, 0]; redirects <= REDIRECTS_MAX; redirects++) {
      const response = await network.exchange({ ...request, url, headers, ca: this.#ca });
      if (response.status < 300 || response.status >= 400) return response;
      url = URL.parse(response.location ?? "", url)?.href ?? "";
      const isUnsent = !isPost || [307, 308].includes(response.status);
      if (originOf(url) !== originOf(request.url) || !isUnsent) {
        throw new PeerFailure("untrusted", `${this.url} redirects to ${this.quote(url)}; if you trust that URL, call it`, { isUnsent });
      }
    }
    throw new PeerFailure("refused", `${this.url} redirects more than ${REDIRECTS_MAX} times; check the URL`, { isUnsent: true });
  }
}
