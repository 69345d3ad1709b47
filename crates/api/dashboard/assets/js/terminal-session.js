// Connects a terminal to one shell, and to the same shell again after an outage or a reload.

import { LoggedOutError, isLoggedOut } from "./login-state.js";
import { PermanentError, ShellClient, backOff, randomId } from "./terminal-client.js";

/** @typedef {"connecting" | "connected" | "reconnecting" | "closed" | "logged-out"} SessionState */

const REPLAY_BYTES = 1 << 20;
const INPUT_CHUNK_BYTES = 16 << 10;
const INPUT_QUEUE_BYTES = 1 << 20;
const ESCAPE = 0x1b;

/** @param {string} text One byte per character. */
export function binaryBytes(text) {
  return Uint8Array.from(text, (character) => character.charCodeAt(0));
}

/** @param {unknown} error */
function messageOf(error) {
  return error instanceof Error ? error.message : String(error);
}

async function untilVisible() {
  while (document.hidden) {
    await new Promise((resolve) => document.addEventListener("visibilitychange", resolve, { once: true }));
  }
}

export class ShellSession {
  /** @type {number[]} */
  #input = [];
  #needsResize = false;
  #isSending = false;
  #isReplaying = false;
  isClosed = false;

  /**
   * @param {string} url
   * @param {import("../vendor/xterm/xterm.mjs").Terminal} terminal
   * @param {(state: SessionState, message: string) => void} report
   */
  constructor(url, terminal, report) {
    this.storageKey = `shell:${url}`;
    /** @type {{id: string, shown: number} | null} */
    const saved = JSON.parse(sessionStorage.getItem(this.storageKey) ?? "null");
    this.client = new ShellClient(url, saved?.id ?? randomId());
    this.isStarted = saved !== null;
    /** Bytes of output that this tab has shown, including before a reload. */
    this.shown = saved?.shown ?? 0;
    this.offsets = { stdout: Math.max(0, this.shown - REPLAY_BYTES), stderr: 0 };
    this.terminal = terminal;
    this.report = report;
  }

  /** Shows the shell's output until it exits or can no longer be reached. */
  async run() {
    this.report("connecting", "Connecting…");
    let message;
    let canResume = false;
    try {
      if (!this.isStarted) await this.client.post("start", this.#size());
      this.isStarted = true;
      this.#save();
      message = await this.#follow();
    } catch (error) {
      canResume = error instanceof LoggedOutError;
      message = canResume ? "Log in to return to this shell." : messageOf(error);
    }
    if (!canResume) sessionStorage.removeItem(this.storageKey);
    this.isClosed = true;
    this.report(canResume ? "logged-out" : "closed", message);
  }

  /** @param {Uint8Array} bytes */
  type(bytes) {
    // Replayed output can contain queries, such as for the cursor position, that were already answered.
    if (this.isClosed || (this.#isReplaying && bytes[0] === ESCAPE)) return;
    if (this.#input.length + bytes.length > INPUT_QUEUE_BYTES) {
      this.#notify("Input was not sent, because it exceeds 1 MiB");
      return;
    }
    for (const byte of bytes) this.#input.push(byte);
    void this.#flush();
  }

  resize() {
    this.#needsResize = true;
    void this.#flush();
  }

  close() {
    this.client.post("close").catch((error) => this.#notify(`Cannot close the shell: ${messageOf(error)}`));
  }

  /** Returns a description of the shell's exit. */
  async #follow() {
    for (let failures = 0; ; failures++) {
      await untilVisible();
      let failure;
      try {
        for await (const event of this.client.events(this.offsets)) {
          if (event.exit) return event.exit.message ? `The shell has exited: ${event.exit.message}` : "The shell has exited.";
          if (event.error) throw new (event.error.retryable ? Error : PermanentError)(event.error.message);
          if (event.exec) {
            failures = 0;
            this.report("connected", "Connected");
            this.resize();
          }
          await this.#show(event);
        }
      } catch (error) {
        failure = error;
      }
      // The server also breaks a stream when the login ends.
      if (failure instanceof LoggedOutError || (await isLoggedOut())) throw new LoggedOutError();
      if (failure instanceof PermanentError) throw failure;
      // A hidden tab closes its own stream.
      if (document.hidden) this.report("connecting", "Connecting…");
      else this.report("reconnecting", "Connection lost. Reconnecting to the same shell…");
      await backOff(failures);
    }
  }

  /** @param {import("./terminal-client.js").ExecEvent} event */
  async #show({ stream, offset = 0, text, base64 }) {
    if (!stream) return;
    const bytes = base64 ? binaryBytes(atob(base64)) : new TextEncoder().encode(text);
    if (offset > this.offsets[stream]) this.#notify(`${offset - this.offsets[stream]} bytes of output are no longer stored`);
    this.#isReplaying = stream === "stdout" && offset < this.shown;
    // Waiting slows the stream down to the terminal's speed.
    await new Promise((resolve) => this.terminal.write(bytes, () => resolve(undefined)));
    this.#isReplaying = false;
    this.offsets[stream] = offset + bytes.length;
    this.shown = Math.max(this.shown, this.offsets.stdout);
    this.#save();
  }

  /** Sends one request at a time, so that keystrokes stay in order. */
  async #flush() {
    if (this.#isSending || !this.isStarted) return;
    this.#isSending = true;
    try {
      while (!this.isClosed && (this.#needsResize || this.#input.length > 0)) {
        if (this.#needsResize) {
          this.#needsResize = false;
          await this.client.post("resize", this.#size());
        } else {
          await this.client.post("input", Uint8Array.from(this.#input.splice(0, INPUT_CHUNK_BYTES)));
        }
      }
    } catch (error) {
      // The rest of a command must not run without its beginning.
      this.#input = [];
      this.#notify(`Recent input may be lost: ${messageOf(error)}`);
    }
    this.#isSending = false;
  }

  #size() {
    return new URLSearchParams({ rows: String(this.terminal.rows), columns: String(this.terminal.cols) });
  }

  #save() {
    sessionStorage.setItem(this.storageKey, JSON.stringify({ id: this.client.id, shown: this.shown }));
  }

  /** @param {string} message */
  #notify(message) {
    if (!this.isClosed) this.terminal.write(`\r\n[${message}]\r\n`);
  }
}
