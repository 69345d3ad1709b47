// Marks the output of a replay, so that the log does not show old lines again.
//
// While a recorded step lies ahead, each line is written with a mark, which Prism's log readers omit, and is also held.
// The request for such a step proves that an earlier process got this far, so the held output is dropped.
// In every other case it is written again, without the mark.

import { fstatSync, readFileSync, statSync } from "node:fs";

import type { History } from "./history.ts";

// These limits let a replay that hangs or loops show its output.
const HOLD_MS = 5000;
const HELD_SIZE_MAX = 1 << 20;
// The SDK's own messages report that something is wrong, so the output around them matters.
const SDK_PREFIX = "prism: ";
const MARK = Buffer.from("[prism replay] ");
const NEWLINE = Buffer.from("\n");

type Write = (chunk: string | Uint8Array, ...rest: unknown[]) => boolean;

/** Output that is redirected to a file or to another process is data, which must stay whole. */
export function isLog({ fd }: { fd: number }): boolean {
  try {
    const own = fstatSync(fd);
    if (own.isFile()) return false;
    // Prism gives the log's pipes to the agent's command, which leads the process group.
    const group = /.*\) \S \d+ (\d+)/s.exec(readFileSync("/proc/self/stat", "utf8"))?.[1];
    return [1, 2].map((number) => statSync(`/proc/${group}/fd/${number}`)).some(({ dev, ino }) => dev === own.dev && ino === own.ino);
  } catch {
    return true; // The leader has exited, or belongs to another user.
  }
}

/** Writes marked copies of whole lines, so that unmarked output never continues a marked line. */
class MarkedLines {
  readonly #write: (line: Buffer) => void;
  #unfinished: Buffer[] = [];

  constructor(write: (line: Buffer) => void) {
    this.#write = write;
  }

  add(bytes: Buffer): void {
    let start = 0;
    for (let end; (end = bytes.indexOf(NEWLINE, start) + 1) > 0; start = end) {
      this.#write(Buffer.concat([MARK, ...this.#unfinished.splice(0), bytes.subarray(start, end)]));
    }
    if (start < bytes.length) this.#unfinished.push(bytes.subarray(start));
  }

  finishLine(): void {
    if (this.#unfinished.length > 0) this.add(NEWLINE);
  }

  discardLine(): void {
    this.#unfinished = [];
  }
}

/** Filters some streams from its creation until the replay has caught up. */
export class ReplayOutput {
  readonly #history: History;
  readonly #ahead: Set<string>;
  readonly #undo: (() => void)[] = [];
  readonly #copies: MarkedLines[] = [];
  #held: (() => void)[] = [];
  #size = 0;
  #timer: NodeJS.Timeout | undefined;

  /** `ahead` has the recorded steps that the program is expected to request. */
  constructor(history: History, ahead: Set<string>, streams: object[]) {
    this.#history = history;
    this.#ahead = ahead;
    if (ahead.size > 0) for (const stream of streams) this.#filter(stream as { write: Write });
  }

  /** Notes that the program requests a step. */
  noteStep(name: string): void {
    // A replay that has given up waiting for a step may be ahead of the earlier process.
    if (this.#history.has(name) && this.#history.patience === 1) {
      for (const copies of this.#copies) copies.finishLine();
      this.#take();
      this.#ahead.delete(name);
      if (this.#ahead.size > 0) return;
    }
    this.end();
  }

  /** Notes that the program gets an outcome. No earlier process has seen a new one. */
  noteOutcome(sequence = 0): void {
    if (sequence > this.#history.last) this.end();
  }

  /** Writes the held output, and all that follows. */
  end(): void {
    this.#ahead.clear();
    for (const undo of this.#undo.splice(0)) undo();
    this.#release();
  }

  #take(): (() => void)[] {
    const held = this.#held;
    clearTimeout(this.#timer);
    [this.#held, this.#size, this.#timer] = [[], 0, undefined];
    return held;
  }

  #release(): void {
    for (const copies of this.#copies) copies.discardLine();
    for (const write of this.#take()) write();
  }

  #filter(stream: { write: Write }): void {
    const original = stream.write;
    const copies = new MarkedLines((line) => original.call(stream, line));
    this.#copies.push(copies);
    const filtered: Write = (chunk, ...rest) => {
      const isText = typeof chunk === "string";
      if (isText && chunk.startsWith(SDK_PREFIX)) this.end();
      if (this.#ahead.size === 0 || !(isText || chunk instanceof Uint8Array)) return original.call(stream, chunk, ...rest);
      // The caller may reuse its buffer after the callback.
      const encoding = rest.find((it) => typeof it === "string") as BufferEncoding | undefined;
      const copy = isText ? Buffer.from(chunk, encoding) : Buffer.from(chunk);
      copies.add(copy);
      this.#held.push(() => original.call(stream, copy));
      this.#size += copy.length;
      if (this.#size > HELD_SIZE_MAX) this.#release();
      else this.#timer ??= setTimeout(() => this.#release(), HOLD_MS).unref();
      const callback = rest.find((it) => typeof it === "function");
      if (callback) process.nextTick(callback, null);
      return true;
    };
    stream.write = filtered;
    this.#undo.push(() => {
      if (stream.write === filtered) stream.write = original;
    });
  }
}
