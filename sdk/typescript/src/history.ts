// The steps that the journal held when this process started, and how far the program has replayed them.

import type { StartReply } from "./wire.ts";

/** Yields the fibers and steps that contain a step. */
export function* ancestors(name: string): Generator<string> {
  for (let end = name.lastIndexOf("/"); end > 0; end = name.lastIndexOf("/", end - 1)) yield name.slice(0, end);
}

export class History {
  readonly sequences = new Map<string, number>();
  /** The steps that the program cancelled, and its cancelled fibers with a final slash. */
  readonly cancelled = new Set<string>();
  readonly open: Set<string>;
  /** The labels of recorded patches and pins, which belong to no function. */
  readonly markers = new Set<string>();
  readonly last: number = 0;
  /** The share of the usual time to wait for an earlier step. Halving it bounds the delay of a changed program. */
  patience = 1;
  readonly #reached = new Set<string>();
  /** The finished steps that an unchanged program requests again, in order. */
  readonly #expected: { name: string; sequence: number }[];
  #next = 0;
  readonly #fibers: string[];
  #rounds: Map<string, number> | undefined;

  constructor({ history = [], open_steps, stashes }: Pick<StartReply, "history" | "open_steps" | "stashes">) {
    this.#fibers = Object.keys(stashes);
    this.open = new Set(open_steps.map((step) => step.name));
    for (const { name, sequence, cancelled } of history) {
      this.sequences.set(name, sequence);
      this.last = Math.max(this.last, sequence);
      if (cancelled) this.cancelled.add(name);
      const marker = /(?:^|\/)((?:patched|pin)\.[^/@#]*)[^/]*$/.exec(name)?.[1];
      if (marker) this.markers.add(marker);
    }
    const isNested = (name: string) => [...ancestors(name)].some((outer) => this.has(outer));
    this.#expected = history.filter((step) => !step.skippable && !step.cancelled && !isNested(step.name));
  }

  has(name: string): boolean {
    return this.sequences.has(name) || this.open.has(name);
  }

  /** Returns the highest number `STASH` in the recorded names of a fiber's steps and inner fibers. */
  lastRound(prefix: string): number {
    if (!this.#rounds) {
      this.#rounds = new Map();
      for (const name of [...this.sequences.keys(), ...this.open, ...this.#fibers]) {
        for (const { 1: round, index } of name.matchAll(/@(\d+)/g)) {
          const fiber = name.slice(0, name.lastIndexOf("/", index) + 1);
          this.#rounds.set(fiber, Math.max(Number(round), this.#rounds.get(fiber) ?? 0));
        }
      }
    }
    return this.#rounds.get(prefix) ?? 0;
  }

  reach(name: string): void {
    if (this.has(name)) this.#reached.add(name);
  }

  /** Returns the recorded steps that the program has yet to request. */
  unreached(): string[] {
    return [...this.sequences.keys(), ...this.open].filter((name) => !this.#reached.has(name));
  }

  /** Returns the recorded steps that an unchanged program requests again. */
  stepsAhead(stashes: StartReply["stashes"]): Set<string> {
    const isOld = (part: string, fiber: string) => Number(/@(\d+)/.exec(part)?.[1] ?? 0) < (stashes[fiber]?.number ?? 0);
    const precedesStash = (name: string) => name.split("/").some((part, depth, parts) => isOld(part, parts.slice(0, depth).join("/")));
    const open = [...this.open].filter((name) => !precedesStash(name) && !ancestors(name).some((outer) => this.has(outer)));
    return new Set([...this.#expected.map(({ name }) => name), ...open]);
  }

  /** Whether the program has yet to request a step that finished before `sequence`. */
  hasGap(sequence: number): boolean {
    let step;
    while ((step = this.#expected[this.#next]) && this.#reached.has(step.name)) this.#next++;
    return step !== undefined && step.sequence < sequence;
  }

  skipGap(sequence: number): void {
    this.patience /= 2;
    while (this.hasGap(sequence)) this.#next++;
  }

  /** Whether a recorded message has yet to be replayed. Unlike a gap, that is never skipped. */
  hasUnreadMessage(): boolean {
    return this.#expected.some(({ name }) => !this.#reached.has(name) && /(^|\/)receive:[^/]*$/.test(name));
  }

  /** Whether an earlier process got further than this one. */
  isAhead(): boolean {
    return this.hasGap(Infinity) || [...this.open].some((name) => !this.#reached.has(name));
  }
}
