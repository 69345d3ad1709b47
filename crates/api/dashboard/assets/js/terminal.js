// Sets up xterm.js and the controls of the terminal page.

import { FitAddon } from "../vendor/xterm-addon-fit/addon-fit.mjs";
import { Terminal } from "../vendor/xterm/xterm.mjs";
import { ShellSession, binaryBytes } from "./terminal-session.js";

const TONES = { connecting: "muted", connected: "good", reconnecting: "warning", closed: "muted", "logged-out": "warning" };

const container = /** @type {HTMLElement} */ (document.getElementById("terminal"));
const statusLine = /** @type {HTMLElement} */ (document.getElementById("terminal-status"));
const button = /** @type {HTMLElement} */ (document.getElementById("terminal-button"));
const screenReader = /** @type {HTMLInputElement} */ (document.getElementById("terminal-screen-reader"));

const terminal = new Terminal({
  fontFamily: getComputedStyle(container).fontFamily,
  fontSize: 13,
  minimumContrastRatio: 4.5,
  screenReaderMode: screenReader.checked,
  scrollback: 10_000,
});
const fit = new FitAddon();
terminal.loadAddon(fit);
terminal.open(container);
fit.fit();

function connect() {
  const next = new ShellSession(container.dataset.url ?? "", terminal, (state, message) => {
    container.dataset.state = state;
    statusLine.className = TONES[state];
    statusLine.textContent = message;
    button.textContent = state === "closed" ? "New shell" : "Close shell";
    button.hidden = state === "logged-out";
  });
  terminal.reset();
  terminal.focus();
  void next.run();
  return next;
}

let session = connect();

terminal.onData((text) => session.type(new TextEncoder().encode(text)));
terminal.onBinary((text) => session.type(binaryBytes(text)));
terminal.onResize(() => session.resize());
new ResizeObserver(() => fit.fit()).observe(container);

// Returning false keeps a key from the shell.
terminal.attachCustomKeyEventHandler((event) => {
  if (event.type !== "keydown" || !event.ctrlKey || event.altKey) return true;
  if (event.key === "m") {
    // The shell takes Tab, so keyboard users need another way out.
    event.preventDefault();
    screenReader.focus();
    return false;
  }
  if (event.key === "c" && terminal.hasSelection()) {
    // The browser copies the selection, and the next Ctrl+C interrupts.
    setTimeout(() => terminal.clearSelection());
    return false;
  }
  return true;
});

button.addEventListener("click", () => {
  if (session.isClosed) session = connect();
  else session.close();
});

document.addEventListener("prism:logged-in", () => {
  if (container.dataset.state === "logged-out") session = connect();
});

screenReader.addEventListener("change", () => {
  terminal.options.screenReaderMode = screenReader.checked;
});
