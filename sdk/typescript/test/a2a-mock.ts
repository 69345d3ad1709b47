// An A2A server on loopback whose faults a test controls. Unless told to, it does not deduplicate.

import { once } from "node:events";
import { type IncomingMessage, type ServerResponse, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import type { TestContext } from "node:test";

import { IDEMPOTENT_MESSAGES, type WireMessage } from "../src/a2a/protocol.ts";

/** Closes the connection before or after handling the request, or answers with a status, body and headers. */
export type Fault = "drop before" | "drop after" | [number, unknown?, Record<string, string>?];

interface Params {
  id: string;
  pageToken?: string;
  message: WireMessage;
}

export class MockPeer {
  deduplicates = false;
  lists = true;
  /** The state of a new task. Without one, the server replies directly. */
  state: string | undefined = "COMPLETED";
  /** The next faults of each method, or of `card`. */
  faults: Record<string, Fault[]> = {};
  url = "";
  cardUrl = "";
  readonly messages: WireMessage[] = [];
  readonly requests: [string, string | undefined][] = [];
  readonly tasks = new Map<string, { id: string; status: object; artifacts: object[]; history: WireMessage[] }>();

  static async start(context: TestContext, settings: Partial<MockPeer> = {}): Promise<MockPeer> {
    const peer = Object.assign(new MockPeer(), settings);
    const server = createServer((request, response) => void peer.#answer(request, response)).listen(0, "127.0.0.1");
    context.after(() => server.close());
    await once(server, "listening");
    peer.url = peer.cardUrl = `http://127.0.0.1:${(server.address() as AddressInfo).port}/agent`;
    return peer;
  }

  count(method: string): number {
    return this.requests.filter(([name]) => name === method).length;
  }

  complete(task: string): void {
    this.tasks.get(task)!.status = { state: "TASK_STATE_COMPLETED" };
  }

  async #answer(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = "card", params } = JSON.parse((await text(request)) || "{}");
    this.requests.push([method, request.headers.authorization]);
    const fault = this.faults[method]?.shift();
    if (fault === "drop after") this.#serve(method, params);
    if (typeof fault === "string") return void response.destroy();
    const [status, body = "", headers] = fault ?? [200, this.#serve(method, params)];
    response.writeHead(status, headers).end(typeof body === "string" ? body : JSON.stringify(body));
  }

  #serve(method: string, params: Params): object {
    if (method === "card") {
      const supportedInterfaces = [{ url: this.cardUrl, protocolBinding: "JSONRPC", protocolVersion: "1.0" }];
      return { supportedInterfaces, capabilities: { extensions: this.deduplicates ? [{ uri: IDEMPOTENT_MESSAGES }] : [] } };
    }
    if (method === "SendMessage") return { result: this.#receive(params.message) };
    if (method === "ListTasks" && this.lists) {
      // One task a page, oldest first.
      const [next, tasks] = [Number(params.pageToken ?? 0) + 1, [...this.tasks.values()]];
      return { result: { tasks: tasks.slice(next - 1, next), nextPageToken: next < tasks.length ? String(next) : "" } };
    }
    const task = this.tasks.get(params.id);
    if (!task) return { error: { code: method === "ListTasks" ? -32601 : -32001, message: "unknown" } };
    if (method === "CancelTask") task.status = { state: "TASK_STATE_CANCELED" };
    return { result: task };
  }

  #receive(message: WireMessage): object {
    const known = [...this.tasks.values()].find(({ history }) => history.some(({ messageId }) => messageId === message.messageId));
    if (known && this.deduplicates) return { task: known };
    this.messages.push(message);
    if (!this.state) return { message: { parts: [{ text: "direct" }] } };
    const id = message.taskId ?? `t${this.tasks.size + 1}`;
    const status = { state: `TASK_STATE_${this.state}`, message: { messageId: "s", parts: [{ text: "why" }] } };
    const task = this.tasks.get(id) ?? { id, status, artifacts: [{ parts: [{ text: "do" }, { text: "ne" }] }], history: [] };
    task.history.push(message);
    this.tasks.set(id, task);
    return { task };
  }
}
