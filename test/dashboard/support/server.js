// A `prismd dev` in a temporary directory.

import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import os from "node:os";
import path from "node:path";
import { promisify } from "node:util";

import { LIMIT_MS, until } from "./wait.js";

/** Small enough that all tests' work fits on one CPU. */
export const resources = { cpu: "50m", memory: "64Mi" };

const program = (name) => path.join(process.env.PRISM_BIN_DIR, name);

export class Server {
  directory = fs.mkdtempSync(path.join(os.tmpdir(), "pd"));
  log = "";
  #options = { cwd: this.directory, env: { PATH: process.env.PATH, HOME: this.directory, PRISM_REGISTRIES: "127.0.0.1" } };
  #daemon;
  #exited;

  async start(address = "127.0.0.1:0") {
    const flags = ["dev", `--api=${address}`, "--serf=127.0.0.1:0", "--allow-plain", "--name=node-1", "--pressure-threshold=1", `--data-dir=${this.directory}/data`];
    this.#daemon = spawn(program("prismd"), flags, { ...this.#options, stdio: ["ignore", "ignore", "pipe"] });
    this.#exited = once(this.#daemon, "exit");
    this.#daemon.stderr.on("data", (text) => (this.log += text));
    const contexts = path.join(this.directory, ".config/prism/contexts.toml");
    const context = await until("prismd to start", () => {
      assert.equal(this.#daemon.exitCode, null, this.log);
      return fs.existsSync(contexts) && fs.readFileSync(contexts, "utf8");
    });
    this.url = new URL(context.match(/^api = "(.*)"/m)[1]).origin;
    this.token = context.match(/^token = "(.*)"/m)[1];
    await until("prismd to be ready", async () => (await (await fetch(`${this.url}/health`).catch(() => undefined))?.json())?.ready);
  }

  async #terminate() {
    this.#daemon.kill();
    const timer = setTimeout(() => this.#daemon.kill("SIGKILL"), 60_000);
    await this.#exited;
    clearTimeout(timer);
  }

  async restart() {
    await this.#terminate();
    await this.start(new URL(this.url).host);
  }

  async stop() {
    await this.#terminate();
    fs.rmSync(this.directory, { recursive: true, maxRetries: 5 });
    assert.doesNotMatch(this.log, /panicked at/);
  }

  runCtl(...args) {
    return promisify(execFile)(program("prismctl"), args, { ...this.#options, timeout: LIMIT_MS });
  }

  async ctl(...args) {
    return (await this.runCtl(...args)).stdout.trim();
  }

  /** Returns a function that runs `prismctl` as on another machine, without this server's context. */
  newDevice() {
    const env = { PATH: process.env.PATH, HOME: fs.mkdtempSync(path.join(this.directory, "device")) };
    return (...args) => promisify(execFile)(program("prismctl"), args, { cwd: this.directory, env, timeout: 2 * LIMIT_MS });
  }

  /** Sends a GET, or a POST if there is a body. */
  async api(route, body, method = body ? "POST" : "GET") {
    const response = await fetch(`${this.url}/api/v1${route}`, {
      method,
      headers: { authorization: `Bearer ${this.token}`, "content-type": "application/json" },
      body: JSON.stringify(body),
      signal: AbortSignal.timeout(LIMIT_MS),
    });
    const text = await response.text();
    assert.ok(response.ok, `${method} ${route}: ${text}`);
    return text && JSON.parse(text);
  }

  waitFor(route, condition) {
    return until(`${condition} of ${route}`, async () => condition(await this.api(route)));
  }

  /** Submits a shell script and returns the job's API route. */
  async submit(name, script, fields = {}) {
    const { id } = await this.api("/jobs", { job: name, command: ["sh", "-c", script], retries: 0, resources, ...fields });
    return `/jobs/${id}`;
  }

  async finished(route) {
    await this.waitFor(route, ({ status }) => !["QUEUED", "RUNNING"].includes(status));
    return route;
  }
}
