// One process of an agent, and the program API that serves it.

import { cpSync, readdirSync, rmSync } from "node:fs";

import { Stopped, describe } from "../errors.ts";
import { connect, drive } from "../program.ts";
import type { Session } from "../session.ts";
import type { Response, Transport } from "../transport.ts";
import type { Json } from "../values.ts";
import { type StartReply, type StepView, type Usage, isFinished, isWithdrawn } from "../wire.ts";
import { replyOutcome } from "./actions.ts";
import { type FinishRequest, begin, cancelSteps, charge, failAttempt, finish, openWriter, skippedResult } from "./journal.ts";
import { type ActionFields, type AgentRecord, Refusal, type StepRecord, type StepRequest } from "./records.ts";
import { hasOutcome, lastLabel, shapeOf } from "./records.ts";
import { Replay } from "./replay.ts";
import { type StashRequest, applyUpgrade, stash } from "./turns.ts";
import type { CrashPoint, World } from "./world.ts";

interface Request {
  call: string;
  body: unknown;
  respond: (response: Response) => void;
  /** The recorded step that holds it up. */
  conflict?: StepRecord;
  /** Whether it only adds a step to an old turn. */
  added?: boolean;
}

const FEATURES = ["replay", "queries", "turns", "forks"];

function view({ name, kind, state, attempt, effect_key, result, error, started, finished, sequence }: StepRecord): StepView {
  return { name, kind, state, attempt, effect_key, result, error, started, finished, sequence };
}

export class Run implements Transport {
  readonly address = "the test runner";
  /** The calls that have no answer yet. */
  readonly requests = new Set<Request>();
  session: Session | undefined;
  readonly #world: World;
  readonly #agent: AgentRecord;
  readonly #replay: Replay;
  /** A copy for this run alone, because the code of a killed run can still write to it. */
  readonly #directory: string;
  /** The sequence number of the last outcome before this run. */
  readonly #start: number;

  constructor(world: World, agent: AgentRecord) {
    this.#world = world;
    this.#agent = agent;
    this.#replay = new Replay(agent);
    this.#directory = world.newDirectory();
    this.#start = agent.sequence;
    cpSync(agent.saved, this.#directory, { recursive: true, verbatimSymlinks: true });
    agent.fence++;
    agent.run = this;
    this.#launch().catch((error: unknown) => {
      if (!(error instanceof Stopped)) agent.cause = error;
    });
  }

  async #launch(): Promise<void> {
    const { entry, type, key, logs } = this.#agent;
    const log = (message: string, error?: unknown) => {
      if (error !== undefined) this.#agent.cause = error;
      logs.push(error === undefined ? message : `${message}: ${describe(error)}`);
    };
    this.session = await connect(entry, this, { directory: this.#directory, type, key, log, peers: this.#world.peers });
    if (this.#agent.run === this) await drive(entry, this.session);
  }

  post(call: string, body: string): Promise<Response> {
    this.#world.events++;
    return new Promise((respond) => this.requests.add({ call, body: JSON.parse(body), respond }));
  }

  close(): void {
    this.requests.clear();
  }

  /** Ends the process without warning. `overdue` is a step that has outlasted its timeout. */
  kill(overdue?: StepRecord): void {
    this.#agent.run = undefined;
    this.#world.events++;
    this.session?.connection.close(new Stopped("the test runner killed the process"));
    this.close();
    for (const step of this.#agent.steps.values()) {
      const error = { code: step === overdue ? "timeout" : "lost", message: "the process stopped during the step" };
      if (step.state === "RUNNING") failAttempt(this.#world, this.#agent, step, error);
    }
  }

  /** Answers the calls that can be answered. */
  serve(): void {
    for (const request of this.requests) {
      if (this.#agent.finished || this.#agent.state === "PARKED") return;
      let response;
      try {
        const reply = this.#answer(request);
        response = reply && { status: 200, text: JSON.stringify(reply) };
      } catch (error) {
        if (error instanceof Refusal) response = { status: 400, text: JSON.stringify({ reason: error.reason, message: error.message }) };
        else this.#world.problem ??= error as Error;
      }
      if (!response || !this.requests.delete(request)) continue;
      this.#world.events++;
      request.respond(response);
    }
  }

  #answer(request: Request): object | undefined {
    const body = request.body as never;
    const conflict = this.#conflict(request.call, body);
    const addedBefore = request.call === "step" && !conflict ? this.#replay.addedBefore(body) : undefined;
    const isSkipped = addedBefore !== undefined && this.#agent.skipped.has(shapeOf((body as StepRequest).name));
    Object.assign(request, { conflict: isSkipped ? undefined : (conflict ?? addedBefore), added: addedBefore !== undefined });
    if (request.conflict) return undefined;
    const calls: Record<string, (body: never) => object | undefined> = {
      start: () => this.#started(),
      step: (step: StepRequest) => this.#step(step, isSkipped),
      finish: (outcome: FinishRequest) => this.#finish(outcome),
      wait: ({ steps }: { steps: string[] }) => this.#peek(steps),
      cancel_steps: ({ steps = [], fiber, usage }: { steps?: string[]; fiber?: string; usage?: Usage }) => {
        const names = fiber ? [`${fiber}/`] : steps;
        for (const name of names) this.#replay.visit(name);
        cancelSteps(this.#world, this.#agent, names);
        charge(this.#agent, usage);
        return this.#save() ?? {};
      },
      stash: (fields: StashRequest) => {
        if (!this.#save()) return undefined;
        this.#replay.visit(`${fields.fiber}/`);
        stash(this.#world, this.#agent, fields);
        return applyUpgrade(this.#agent) ? undefined : { number: fields.number };
      },
      checkpoint: () => this.#save(),
      stream: ({ step, text }: { step: string; text: string }) => {
        const record = this.#agent.steps.get(step);
        if (record?.state !== "RUNNING") throw new Refusal("wrong_state", "only a running step can stream");
        record.stream += text;
        return {};
      },
      query: (query: { methods?: string[]; reply?: ActionFields }) => this.#query(query),
      complete: ({ result = null }: { result?: Json }) => (this.#save(), this.#end("COMPLETED", { result })),
      fail: ({ message, step }: { message: string; step?: string }) => this.#fail(message, step),
    };
    return calls[request.call]?.(body);
  }

  #conflict(call: string, body: StepRequest & { fiber: string }): StepRecord | undefined {
    if (call === "step") {
      this.#replay.visit(body.name);
      return this.#replay.stepConflict(body);
    }
    if (call === "stash") return this.#replay.stashConflict(body.fiber);
    return call === "complete" ? this.#replay.strict() : undefined;
  }

  #started(): StartReply {
    const { name, fence, input, state, queries, stashes } = this.#agent;
    const steps = [...this.#agent.steps.values()];
    const history = steps
      .filter((step) => hasOutcome(step) && (step.state !== "CANCELLED" || isWithdrawn(step)))
      .map((step) => ({ name: step.name, sequence: step.sequence ?? 0, cancelled: isWithdrawn(step), skippable: step.skippable }))
      .sort((a, b) => a.sequence - b.sequence);
    return {
      ...{ name, namespace: "default", fence, input, cancelled: state === "CANCELLING", features: FEATURES, queries },
      outside_work: [...this.#agent.outsideWork.values()],
      ...{ history, stashes: Object.fromEntries(stashes), open_steps: steps.filter((step) => !hasOutcome(step)).map(view) },
    };
  }

  #crashes(name: string, when: CrashPoint): boolean {
    const { crashes } = this.#world;
    const at = crashes.findIndex((crash) => crash.when === when && crash.label === lastLabel(name));
    if (at < 0) return false;
    crashes.splice(at, 1);
    this.kill();
    return true;
  }

  #step(request: StepRequest, isSkipped: boolean): StepView | undefined {
    if (!this.#agent.steps.has(request.name) && this.#crashes(request.name, "before")) return undefined;
    if (("fork" in request || "adopt" in request) && !this.#agent.steps.has(request.name) && !this.#save()) return undefined;
    const patch = request.patch ? !this.#replay.hasOlderHistory(request.name) : undefined;
    const step = begin(this.#world, this.#agent, request, isSkipped ? skippedResult(this.#agent, request) : patch);
    if (request.turn) this.#agent.turnStep = this.#agent.steps.get(request.name);
    return step && this.#hand(step);
  }

  #finish(request: FinishRequest): StepView | undefined {
    if (this.#crashes(request.name, "during")) return undefined;
    const step = finish(this.#world, this.#agent, request);
    this.#save();
    return this.#hand(step);
  }

  /** Returns a step to the program, unless the process is to die first. */
  #hand(step: StepRecord): StepView | undefined {
    if (!hasOutcome(step) || step.state === "CANCELLED" || (step.sequence ?? 0) <= this.#start) return view(step);
    if (this.#crashes(step.name, "after")) return undefined;
    if (!this.#world.replaysAlways || [...this.#agent.steps.values()].some(({ state }) => state === "RUNNING")) return view(step);
    return void this.kill();
  }

  #peek(names: string[]): StepView {
    for (const name of names) this.#replay.visit(name);
    const finished = names.flatMap((name) => this.#agent.steps.get(name) ?? []).filter(hasOutcome);
    const [first] = finished.sort((a, b) => (a.sequence ?? 0) - (b.sequence ?? 0));
    if (!first) throw new Refusal("timeout", "no step has finished");
    return view(first);
  }

  #query({ methods, reply }: { methods?: string[]; reply?: ActionFields }): object | undefined {
    const agent = this.#agent;
    if (methods) agent.queries = methods;
    if (methods) this.#world.deliver(agent);
    if (reply) this.#world.reply(reply.call, replyOutcome(reply));
    if (methods ?? reply) return { call: null };
    const mail = agent.mailbox.find(({ call, subject }) => call && agent.queries.includes(subject ?? ""));
    return mail && { call: { id: mail.call, method: mail.subject, body: mail.body } };
  }

  /** Saves the directory, unless a step is in the middle of writing to it. */
  #save(): object | undefined {
    const { saved } = this.#agent;
    if (openWriter(this.#agent)) return undefined;
    for (const name of readdirSync(saved)) rmSync(`${saved}/${name}`, { recursive: true });
    cpSync(this.#directory, saved, { recursive: true, verbatimSymlinks: true });
    return {};
  }

  #fail(error: string, name: string | undefined): object {
    const steps = [...this.#agent.steps.values()];
    const failed = name ? this.#agent.steps.get(name) : steps.find(({ sequence }) => sequence === this.#agent.sequence);
    if (failed && isFinished(failed) && failed.state !== "COMPLETED") {
      failed.blocked = "program_failed";
      // After a resume, the program need not handle the error again.
      for (const step of steps) step.skippable ||= step.began >= (failed.sequence ?? 0);
    }
    return this.#end("FAILED", { error, reason: "program_failed" });
  }

  #end(state: "COMPLETED" | "FAILED", fields: Partial<AgentRecord>): object {
    const cancelling = this.#agent.state === "CANCELLING";
    if (!cancelling) Object.assign(this.#agent, fields);
    this.#world.finish(this.#agent, cancelling ? "CANCELLED" : state);
    return {};
  }
}
