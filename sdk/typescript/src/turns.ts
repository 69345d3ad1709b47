// Serves an actor's messages and calls. Each is a turn, whose end commits the reply and the state.

import { CarriedCalls } from "./carried.ts";
import { ApiError, Cancelled, UsageError, ValueError, causes, describe, kindOf } from "./errors.ts";
import { type Message, receiveWith, reply, replyError } from "./messages.ts";
import { query, read } from "./queries.ts";
import { type Scope, currentScope, readingScope, trackTurns } from "./scope.ts";
import { commitStash, openWork } from "./stashes.ts";
import { ActorState, type StateUpdate } from "./state.ts";
import { TurnEdits } from "./turn-edits.ts";
import { type Json, decode, encode, plain } from "./values.ts";
import type { TurnOutcome } from "./wire.ts";

// Journals hold this name.
const FIBER = "calls";

/** A turn in progress. */
export interface Turn {
  /** Counts the actor's turns from 1. */
  readonly number: number;
  /** The message or call that started the turn, with its subject and sender. */
  readonly message: Message;
}

/** Returns the turn that the calling code runs in. */
export function currentTurn(): Turn {
  const { turn } = readingScope();
  if (!turn) throw new UsageError("no turn is in progress; call this from a method of an actor");
  return { number: turn.number, message: turn.message };
}

export type Method = (state: never, body: never) => unknown;

export interface ActorCode {
  writers: Record<string, Method>;
  readers: Record<string, Method>;
  onMessage: Method | undefined;
}

interface Ending {
  atomic: boolean;
  rollsBack: boolean;
}

export class TurnLoop {
  readonly #scope: Scope;
  readonly #state: ActorState;
  readonly #carried: CarriedCalls;
  readonly #methods: Map<string, Method>;
  readonly #onMessage: Method | undefined;
  /** The state at the time of the open turn's reply, if a success was sent before the turn's end. */
  #confirmed: Json | undefined;

  constructor(initial: object, { writers, readers, onMessage }: ActorCode) {
    const parent = currentScope();
    const { session } = parent;
    this.#scope = parent.child(parent.claim(FIBER));
    const saved = session.stashes.get(this.#scope.path);
    this.#scope.stash = saved?.number ?? 0;
    this.#state = new ActorState(initial, saved?.state);
    this.#carried = new CarriedCalls(saved?.state, this.#scope.stash);
    this.#methods = new Map(Object.entries(writers));
    this.#onMessage = onMessage;
    for (const [name, method] of Object.entries(readers)) {
      const handler = (body: unknown) => method(decode(encode(this.#state.value, "state")) as never, (body ?? undefined) as never);
      query(name, handler);
      // A call that arrived before the method was declared read-only is an ordinary message.
      this.#methods.set(name, (_, body) => read(session, () => handler(body)));
    }
  }

  /** Serves messages until the agent is cancelled. */
  run(): Promise<never> {
    const scope = this.#scope;
    trackTurns();
    return scope.enter(async () => {
      for (;;) await this.#serve(await receiveWith({}, { turn: scope.session.hasTurns || undefined }));
    });
  }

  async #serve(message: Message): Promise<void> {
    const scope = this.#scope;
    const named = this.#methods.get(message.subject ?? "");
    const atomic = !named && this.#onMessage !== undefined;
    const edits = new TurnEdits(scope, this.#state.value, { isStrict: atomic });
    scope.turn = { number: scope.stash + 1, message, state: this.#state, carried: this.#carried, edits };
    // A step that keeps failing ends this turn, instead of holding up the next messages.
    scope.onExhausted = atomic ? "raise" : undefined;
    const outcome = await this.#call(named ?? this.#onMessage, message, edits);
    const end = (last: TurnOutcome, rollsBack: boolean) => {
      edits.refusal?.endTurn();
      // A state that lacks some of the turn's changes must not be saved.
      const isRefused = edits.refusal !== undefined && "error" in last;
      return this.#end(message, last, edits, { atomic, rollsBack: rollsBack || isRefused });
    };
    const endRefused = (rollsBack: boolean) => (error: unknown) => {
      if (!(error instanceof ValueError || error instanceof ApiError || error === edits.refusal?.error)) throw error;
      // Work that outlasts the reply must not undo the changes that the caller already relies on.
      if (this.#confirmed !== undefined && !atomic) this.#state.rollBack(this.#confirmed);
      return end(this.#failure(message, error), rollsBack);
    };
    await end(outcome, atomic && "error" in outcome)
      // If only the result was refused, a method still keeps its changes.
      .catch(endRefused(atomic))
      .catch(endRefused(true));
    scope.turn = scope.onExhausted = this.#confirmed = undefined;
  }

  async #call(method: Method | undefined, message: Message, edits: TurnEdits): Promise<TurnOutcome> {
    try {
      if (!method) throw new UsageError(`no method ${JSON.stringify(message.subject)}; use one of ${[...this.#methods.keys()].join(", ")}`);
      const result = await method(this.#state.value as never, (message.body ?? undefined) as never);
      edits.check();
      return { result: resultFor(message, result) };
    } catch (error) {
      const cancelled = causes(error).find((cause) => cause instanceof Cancelled);
      if (cancelled) throw cancelled;
      this.#carried.noteFailure(error);
      edits.checkEnded();
      return this.#failure(message, edits.refusal?.error ?? error);
    }
  }

  #failure({ subject }: Message, error: unknown): TurnOutcome {
    const { session, stash } = this.#scope;
    session.environment.log(subject ? `the method ${subject} failed` : `turn ${stash + 1} failed`, error);
    return { error: { message: describe(error), kind: kindOf(error) } };
  }

  async #end(message: Message, outcome: TurnOutcome, edits: TurnEdits, { atomic, rollsBack }: Ending): Promise<void> {
    const { hasTurns } = this.#scope.session;
    // A method's caller does not wait for the work that the method left running, unless Prism may yet refuse an adoption.
    if (message.call && (!hasTurns || (!atomic && !this.#scope.turn?.mayAdopt && openWork(this.#scope)))) {
      // A state that cannot be saved must not look like a success.
      const savepoint = rollsBack ? undefined : this.#state.savepoint();
      await ("error" in outcome ? replyError(message, outcome.error.message) : reply(message, outcome.result));
      if ("result" in outcome) this.#confirmed = savepoint;
    }
    let update: StateUpdate | undefined;
    let carried: ReturnType<CarriedCalls["update"]> | undefined;
    await commitStash(this.#scope, () => {
      // The work that the method left running has only now been replayed.
      edits.checkEnded();
      if (edits.refusal && !rollsBack) throw edits.refusal.error;
      if (rollsBack) this.#state.rollBack();
      update = this.#state.update();
      carried = this.#carried.update(this.#scope.stash + 1, rollsBack, "error" in outcome);
      const state = { ...(update.state as Record<string, Json>), ...carried.fields };
      const changes = update.changes?.concat(carried.changes);
      // Prism refuses to replace a changed state with a fork's.
      const turn = update.hasChanged && "result" in outcome ? { ...outcome, changed_state: true as const } : outcome;
      return hasTurns ? { ...(changes ? { changes } : { state }), turn } : { state };
    });
    update?.commit();
    carried?.commit();
  }
}

function resultFor({ call, task }: Message, result: unknown): Json {
  try {
    return plain(result, "result");
  } catch (error) {
    if (call || task) throw error;
    // Nobody waits for it.
    return null;
  }
}
