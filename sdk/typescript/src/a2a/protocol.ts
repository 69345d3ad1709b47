// The requests of A2A 1.0, in its JSON-RPC and HTTP+JSON bindings.

import { parse } from "../values.ts";
import { type HttpResponse, PeerFailure, type PeerNetwork } from "./network.ts";
import { CARD_PATH, type PeerAddress, originOf } from "./peer.ts";
import type { A2APart, TaskSnapshot } from "./replies.ts";
import { type Fields, isObject, listed, optionalText, snapshotOfMessage, snapshotOfTask } from "./tasks.ts";

/** A server with this extension answers a repeated message with its first task, for at least 24 hours. */
export const IDEMPOTENT_MESSAGES = "urn:prism:a2a:extension:idempotent-messages:v1";
const LOOPBACK = /^(localhost|127(\.\d+){3}|0\.0\.0\.0|\[::1?\])$/;
const BINDINGS: unknown[] = ["JSONRPC", "HTTP+JSON"];
const [TASK_NOT_FOUND, INTERNAL_ERROR, INVALID_AGENT_RESPONSE] = [-32001, -32603, -32006];
const [PAGE_SIZE, PAGES_MAX] = [50, 20];

export interface MessageContent {
  parts: A2APart[];
  contextId?: string;
  taskId?: string;
  metadata?: Fields;
}

export interface WireMessage extends MessageContent {
  messageId: string;
  role: "ROLE_USER";
}

/** The facts of a card that a call needs. */
export interface CardRoute {
  url: string;
  binding: string;
  tenant: string;
  deduplicates: boolean;
}

/** Everything that a request needs besides its route. */
export interface PeerLink {
  network: PeerNetwork;
  peer: PeerAddress;
  limitMs: number;
  signal: AbortSignal;
}

export async function readCard({ network, peer, ...limits }: PeerLink): Promise<CardRoute> {
  const response = await peer.request(network, { url: peer.url + CARD_PATH, headers: { "a2a-version": "1.0" }, ...limits });
  if (response.status === 404 || (response.status < 300 && !response.body.trimStart().startsWith("{"))) {
    throw new PeerFailure("unsupported", `${peer.url}${CARD_PATH} has no agent card; check the URL`);
  }
  const { supportedInterfaces, capabilities } = decode(peer, response);
  const offers = listed(supportedInterfaces)
    .filter((offer) => BINDINGS.includes(offer.protocolBinding) && String(offer.protocolVersion).split(".")[0] === "1")
    .sort((a, b) => Number(a.url !== peer.endpoint) - Number(b.url !== peer.endpoint));
  if (offers.length === 0) {
    const message = `the card of ${peer.url} offers no JSON-RPC or HTTP+JSON interface of A2A 1.0`;
    throw new PeerFailure("unsupported", `${message}; upgrade that server`);
  }
  const deduplicates = isObject(capabilities) && listed(capabilities.extensions).some(({ uri }) => uri === IDEMPOTENT_MESSAGES);
  for (const offer of offers) {
    const url = peer.endpoint ?? ownUrl(peer, String(offer.url));
    if (url) return { url, binding: String(offer.protocolBinding), tenant: optionalText(offer.tenant) ?? "", deduplicates };
  }
  const advice = "if you trust it, pass that URL as `endpoint`";
  throw new PeerFailure("untrusted", `the card of ${peer.url} points to another server, ${peer.quote(offers[0]?.url)}; ${advice}`);
}

function ownUrl(peer: PeerAddress, url: string): string | undefined {
  if (originOf(url) === originOf(peer.url)) return url;
  if (!originOf(url)) return undefined;
  const pathOf = (address: string) => new URL(address).pathname.replace(/\/+$/, "");
  const { hostname, pathname } = new URL(url);
  // A server that does not know its address lists loopback, as most frameworks do by default.
  if (!pathOf(peer.url) && LOOPBACK.test(hostname)) return peer.url + pathname;
  // A server with several addresses lists its public one, where a proxy may add a prefix to the path.
  return pathOf(peer.url) && pathOf(url).endsWith(pathOf(peer.url)) ? peer.url : undefined;
}

/** Sends requests along a route. */
export class PeerClient {
  readonly #link: PeerLink;
  readonly #route: CardRoute;

  constructor(link: PeerLink, route: CardRoute) {
    this.#link = link;
    this.#route = route;
  }

  async send(message: WireMessage): Promise<TaskSnapshot> {
    const configuration = { returnImmediately: true, historyLength: 0 };
    const result = await this.#call("SendMessage", "/message:send", { message, configuration });
    return "message" in result ? snapshotOfMessage(this.#link.peer.url, result.message) : snapshotOfTask(this.#link.peer.url, result.task);
  }

  async get(task: string): Promise<TaskSnapshot> {
    return snapshotOfTask(this.#link.peer.url, await this.#get(task, { historyLength: 0 }));
  }

  /** A task that can no longer be cancelled is returned as it is. */
  async cancel(task: string): Promise<TaskSnapshot> {
    try {
      return snapshotOfTask(this.#link.peer.url, await this.#call("CancelTask", `/tasks/${encodeURIComponent(task)}:cancel`, { id: task }));
    } catch (error) {
      if (error instanceof PeerFailure && error.fields.code === "refused") return this.get(task);
      throw error;
    }
  }

  /** Returns the task whose history has the message. No result does not prove that it never arrived. */
  async find({ messageId, contextId, taskId }: WireMessage): Promise<string | undefined> {
    let pageToken: string | undefined;
    for (let pages = 0; pages < PAGES_MAX; pages++) {
      const params: Fields = { pageSize: PAGE_SIZE, contextId, pageToken };
      const page = taskId ? { tasks: [await this.#get(taskId)] } : await this.#call("ListTasks", "/tasks", params);
      const found = listed(page.tasks).find(({ history }) => listed(history).some((message) => message.messageId === messageId));
      if (found) return snapshotOfTask(this.#link.peer.url, found).task;
      pageToken = optionalText(page.nextPageToken);
      if (!pageToken) break;
    }
    return undefined;
  }

  #get(task: string, params: Fields = {}): Promise<Fields> {
    return this.#call("GetTask", `/tasks/${encodeURIComponent(task)}`, { id: task, ...params });
  }

  async #call(method: string, path: string, params: Fields): Promise<Fields> {
    const [{ network, peer, ...limits }, { binding, tenant, deduplicates }] = [this.#link, this.#route];
    const headers = { "a2a-version": "1.0", ...(deduplicates && { "a2a-extensions": IDEMPOTENT_MESSAGES }) };
    let { url } = this.#route;
    let body;
    if (binding === "JSONRPC") {
      body = JSON.stringify({ jsonrpc: "2.0", id: 1, method, params: { ...params, tenant: tenant || undefined } });
    } else {
      url = url.replace(/\/+$/, "") + (tenant && `/${encodeURIComponent(tenant)}`) + path;
      const query = Object.entries(params).filter(([name, value]) => name !== "id" && value !== undefined);
      if (["SendMessage", "CancelTask"].includes(method)) body = JSON.stringify(params);
      else if (query.length > 0) url += `?${new URLSearchParams(query as [string, string][]).toString()}`;
    }
    const reply = decode(peer, await peer.request(network, { url, headers, body, ...limits }));
    const result = binding === "JSONRPC" ? reply.result : reply;
    if (!isObject(result)) throw new PeerFailure("unreachable", `${peer.url} sent no result for ${method}`, { isTransient: true });
    return result;
  }
}

/** Returns the response's JSON object, or throws its error. */
function decode(peer: PeerAddress, { status, body, retryAfter = "" }: HttpResponse): Fields {
  const reply = parseObject(body);
  if (status < 300 && !reply) throw new PeerFailure("unreachable", `${peer.url} sent no JSON object`, { isTransient: true });
  if (status < 300 && reply && !reply.error) return reply;
  const error = isObject(reply?.error) ? reply.error : (reply ?? {});
  const text = peer.quote(optionalText(error.message) ?? body);
  const message = `${peer.url} answered with ${status >= 300 ? `HTTP ${status}` : "an error"}: ${text}`;
  const retryAfterMs = /^\d{1,9}$/.test(retryAfter) ? Number(retryAfter) * 1000 : 0;
  if ([401, 403].includes(status)) throw new PeerFailure("denied", `${message}; check the token and the network rules`, { isUnsent: true });
  if ([408, 429].includes(status)) throw new PeerFailure("unreachable", message, { isTransient: true, isUnsent: true, retryAfterMs });
  // A proxy also sends these after the server has received the request.
  if (status > 501) throw new PeerFailure("unreachable", message, { isTransient: true, retryAfterMs });
  if (status === 500 || error.code === INTERNAL_ERROR || error.code === INVALID_AGENT_RESPONSE) {
    throw new PeerFailure("peer_error", message, { isTransient: true });
  }
  const isMissing = error.code === TASK_NOT_FOUND || listed(error.details).some(({ reason }) => reason === "TASK_NOT_FOUND");
  throw new PeerFailure(isMissing ? "task_not_found" : status === 413 ? "too_large" : "refused", message, { isUnsent: true });
}

function parseObject(text: string): Fields | undefined {
  try {
    const value = parse(text);
    return isObject(value) ? value : undefined;
  } catch {
    return undefined;
  }
}
