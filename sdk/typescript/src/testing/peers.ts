// Stand-ins for the agents that a program calls over A2A.

import { AssertionError } from "node:assert";

import type { HttpRequest, HttpResponse, PeerNetwork } from "../a2a/network.ts";
import { baseOf } from "../a2a/peer.ts";
import { IDEMPOTENT_MESSAGES, type WireMessage } from "../a2a/protocol.ts";
import type { A2AArtifact, A2APart } from "../a2a/replies.ts";
import { describe } from "../errors.ts";
import { type Json, plain } from "../values.ts";
import { Unsupported } from "./errors.ts";

const ACTIVE = ["TASK_STATE_WORKING", "TASK_STATE_INPUT_REQUIRED"];

/** A message that a stub has received. */
export interface A2AMessage {
  /** The text or data of the first part. */
  body: Json | undefined;
  task: string;
  context: string;
  parts: A2APart[];
  metadata: Record<string, unknown> | undefined;
}

/** A stub returns this to ask a question. The answer arrives as the task's next message. */
export class InputRequired {
  readonly question: unknown;

  constructor(question: unknown) {
    this.question = question;
  }
}

interface StubTask {
  id: string;
  contextId: string;
  history: WireMessage[];
  status: { state: string; message?: object };
  artifacts?: A2AArtifact[];
}

/** An A2A server that handles each message once. */
export interface A2AStub {
  readonly messages: A2AMessage[];
  /** The IDs of the cancelled tasks. */
  readonly cancelled: string[];
  /** Gives an active task a result, an `InputRequired`, or an error that fails it. */
  finish(task: string, result: unknown): void;
}

class StubServer implements A2AStub {
  readonly messages: A2AMessage[] = [];
  readonly cancelled: string[] = [];
  readonly #handler: (message: A2AMessage) => unknown;
  readonly #tasks = new Map<string, StubTask>();
  #updates = 0;

  constructor(handler: (message: A2AMessage) => unknown) {
    this.#handler = handler;
  }

  finish(id: string, result: unknown): void {
    const task = this.#tasks.get(id);
    if (!task || !ACTIVE.includes(task.status.state)) throw new RangeError(`${id} is not an active task`);
    if (result instanceof Error) return this.#update(task, "FAILED", describe(result));
    if (result instanceof InputRequired) return this.#update(task, "INPUT_REQUIRED", result.question);
    task.artifacts = [{ artifactId: "result", parts: partsOf(result) }];
    this.#update(task, "COMPLETED");
  }

  serve({ method, params: { id, message } }: { method: string; params: { id?: string; message?: WireMessage } }): object {
    const tasks = [...this.#tasks.values()];
    if (method === "ListTasks") return { result: { tasks } };
    const known = tasks.find(({ history }) => history.some(({ messageId }) => messageId === message?.messageId));
    if (known) return { result: { task: known } };
    const name = id ?? message?.taskId;
    const task = name ? this.#tasks.get(name) : this.#create(message?.contextId);
    if (!task) return { error: { code: -32001, message: `task ${name} was not found` } };
    if (method === "GetTask") return { result: task };
    if (!ACTIVE.includes(task.status.state)) return { error: { code: message ? -32004 : -32002, message: "it has finished" } };
    if (message) {
      this.#receive(task, message);
      return { result: { task } };
    }
    this.cancelled.push(task.id);
    this.#update(task, "CANCELED");
    return { result: task };
  }

  #create(context: string | undefined): StubTask {
    const id = `task-${this.#tasks.size + 1}`;
    const task = { id, contextId: context ?? `context-of-${id}`, history: [], status: { state: "TASK_STATE_WORKING" } };
    this.#tasks.set(id, task);
    return task;
  }

  #update(task: StubTask, state: string, body?: unknown): void {
    task.status = { state: `TASK_STATE_${state}`, message: { messageId: `status-${++this.#updates}`, parts: partsOf(body) } };
  }

  #receive(task: StubTask, wire: WireMessage): void {
    const { parts, metadata } = wire;
    const message = { body: parts[0]?.text ?? parts[0]?.data, task: task.id, context: task.contextId, parts, metadata };
    task.history.push(wire);
    this.messages.push(message);
    this.#update(task, "WORKING");
    let result;
    try {
      result = this.#handler(message);
    } catch (error) {
      if (error instanceof AssertionError) throw error;
      result = error instanceof Error ? error : new Error(describe(error));
    }
    if (result instanceof Promise) throw new Unsupported("an A2A stub cannot be async; return nothing, and call `finish` later");
    if (result !== undefined) this.finish(task.id, result);
  }
}

function partsOf(body: unknown): A2APart[] {
  return body === undefined ? [] : [typeof body === "string" ? { text: body } : { data: plain(body, "result") }];
}

/** Routes requests to stubs, on the virtual clock. */
export class StubNetwork implements PeerNetwork {
  readonly servers = new Map<string, (request: HttpRequest) => HttpResponse | Promise<HttpResponse>>();
  readonly #world: { now: number; problem: Error | undefined };

  constructor(world: { now: number; problem: Error | undefined }) {
    this.#world = world;
  }

  add(address: string, handler: (message: A2AMessage) => unknown): A2AStub {
    const [url, stub] = [baseOf(address), new StubServer(handler)];
    const supportedInterfaces = [{ url, protocolBinding: "JSONRPC", protocolVersion: "1.0" }];
    const card = { supportedInterfaces, capabilities: { extensions: [{ uri: IDEMPOTENT_MESSAGES }] } };
    this.servers.set(url, ({ body }) => ({ status: 200, body: JSON.stringify(body ? stub.serve(JSON.parse(body) as never) : card) }));
    return stub;
  }

  now(): number {
    return this.#world.now;
  }

  async exchange(request: HttpRequest): Promise<HttpResponse> {
    const known = [...this.servers].filter(([url]) => `${request.url}/`.startsWith(`${url}/`));
    const server = known.sort(([a], [b]) => b.length - a.length)[0]?.[1];
    try {
      if (!server) throw new Unsupported(`the runner calls no other agent; call runner.stubA2A("${baseOf(request.url)}", ...)`);
      return await server(request);
    } catch (error) {
      if (error instanceof AssertionError || error instanceof Unsupported) this.#world.problem ??= error;
      throw error;
    }
  }
}
