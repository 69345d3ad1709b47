// Connects the page's log viewer to its event stream, and resumes after interruptions.

import { LogPane } from "./log-pane.js";
import { isLoggedOut } from "./login-state.js";
import { inSession } from "./session.js";

/** A slow reader blocks a task's output, so above this rate the viewer disconnects and skips ahead. */
const BYTES_PER_SECOND_MAX = 1 << 20;
const RETRY_MS = { first: 1000, last: 15000 };

class LogViewer {
  #pane;
  /** @type {EventSource | undefined} */
  #source;
  #decoder = new TextDecoder();
  #lastEventId = "";
  #isChecking = false;
  #timer = 0;
  #retryMs = RETRY_MS.first;
  #rate = { since: 0, bytes: 0 };

  /** @param {HTMLElement} root */
  constructor(root) {
    this.root = root;
    const scroller = this.#part(".log-lines");
    this.#pane = new LogPane(scroller);
    scroller.addEventListener("scroll", () => {
      root.toggleAttribute("data-scrolled", !this.#pane.isAtEnd);
      if (root.dataset.state === "paused") this.update();
    });
    this.#part(".log-follow").addEventListener("click", () => {
      this.#pane.scrollToEnd();
      scroller.focus();
    });
  }

  /** Opens or closes the stream to match the state of the page. */
  update() {
    const { state } = this.root.dataset;
    // A finished task prints again after a retry.
    if (this.#isChecking || state === "failed" || (state === "ended" && !document.querySelector("[data-log-active]"))) return;
    if (document.hidden || !this.root.isConnected) this.#stop("paused", "Paused");
    else if (this.#pane.isFull) this.#stop("paused", "Paused until you scroll to the end");
    else if (!this.#source && !this.#timer) this.#connect();
  }

  /** Stops retrying until the user has logged in again. */
  awaitLogin() {
    if (this.root.dataset.state !== "ended") this.#stop("logged-out", "Log in to keep following");
  }

  /** @param {string} selector */
  #part(selector) {
    return /** @type {HTMLElement} */ (this.root.querySelector(selector));
  }

  #connect() {
    const url = new URL(this.root.dataset.events ?? "", location.href);
    url.searchParams.set("last_event_id", this.#lastEventId);
    const source = new EventSource(inSession(url));
    this.#source = source;
    /** @type {Record<string, (data: Record<string, string>) => void>} */
    const handlers = {
      position: () => this.#show("following", "Following"),
      message: (data) => this.#receive(data),
      attempt: (data) => this.#pane.note(`Attempt ${data.attempt}`),
      gap: (data) => this.#pane.note(data.message),
      broken: (data) => this.#interrupted(() => this.#retry(`Waiting: ${data.message}`)),
      refused: (data) => this.#interrupted(() => this.#stop("failed", data.message)),
      end: () => {
        this.#pane.write(this.#decoder.decode());
        this.#pane.draw();
        this.#stop("ended", this.#part(".log-lines").hasChildNodes() ? "Finished" : "No output on this stream");
      },
    };
    for (const [name, handle] of Object.entries(handlers)) {
      source.addEventListener(name, (event) => {
        this.#lastEventId = event.lastEventId || this.#lastEventId;
        handle(JSON.parse(event.data));
      });
    }
    source.addEventListener("error", () => this.#interrupted(() => this.#retry("Reconnecting…")));
  }

  /**
   * The server also breaks a stream when the login ends, so that is ruled out first.
   * @param {() => void} report
   */
  async #interrupted(report) {
    this.#source?.close();
    this.#isChecking = true;
    const hasEnded = await isLoggedOut();
    this.#isChecking = false;
    if (hasEnded) this.awaitLogin();
    else report();
  }

  /** @param {{text?: string, base64?: string}} data */
  #receive({ text, base64 }) {
    const bytes = base64 ? Uint8Array.from(atob(base64), (byte) => byte.charCodeAt(0)) : new TextEncoder().encode(text);
    this.#pane.write(this.#decoder.decode(bytes, { stream: true }));
    this.#retryMs = RETRY_MS.first;
    if (performance.now() - this.#rate.since > 1000) this.#rate = { since: performance.now(), bytes: 0 };
    this.#rate.bytes += bytes.length;
    if (this.#rate.bytes > BYTES_PER_SECOND_MAX) this.#retry("Output is too fast to show; skipping ahead");
    else this.update();
  }

  /** @param {string} status */
  #retry(status) {
    this.#stop("reconnecting", status);
    this.#timer = window.setTimeout(() => {
      this.#timer = 0;
      this.update();
    }, this.#retryMs);
    this.#retryMs = Math.min(this.#retryMs * 2, RETRY_MS.last);
  }

  /**
   * @param {string} state
   * @param {string} status
   */
  #stop(state, status) {
    this.#source?.close();
    this.#source = undefined;
    clearTimeout(this.#timer);
    this.#timer = 0;
    this.#show(state, status);
  }

  /**
   * @param {string} state
   * @param {string} status
   */
  #show(state, status) {
    this.root.dataset.state = state;
    this.#part(".log-status").textContent = status;
  }
}

/** @type {LogViewer | undefined} */
let viewer;

function update() {
  viewer?.update();
  const root = document.querySelector(".log-viewer");
  if (root instanceof HTMLElement && root !== viewer?.root) {
    viewer = new LogViewer(root);
    viewer.update();
  }
}

document.addEventListener("prism:updated", update);
document.addEventListener("prism:logged-in", update);
document.addEventListener("prism:logged-out", () => viewer?.awaitLogin());
document.addEventListener("visibilitychange", update);
update();
