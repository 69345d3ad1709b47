// A browser tab that records console errors, foreign requests and accessibility findings.

import fs from "node:fs/promises";
import path from "node:path";

import { requireTool } from "./tools.js";

export const DESKTOP = { width: 1360, height: 900 };
const PHONE = { width: 390, height: 800 };
const AXE = await fs.readFile(requireTool.resolve("axe-core/axe.min.js"), "utf8");

/** The server aborts a session's change feed at logout, at a new login and on revocation, which can be before the page unloads. */
function isAbortedFeed(message) {
  return /\/ui\/live(\?|$)/.test(message.location().url) && message.text().includes("ERR_INCOMPLETE_CHUNKED_ENCODING");
}

export class Tab {
  problems = [];
  /** The redirect of a login made outside the page. The first `open` follows it. */
  loginTarget;
  /** Other servers that the test visits on purpose. */
  otherOrigins = [];
  #expectedErrors = [];
  #deletedPage;

  constructor(page, base) {
    this.page = page;
    this.base = base;
    this.main = page.getByRole("main");
    page.on("pageerror", (error) => this.problems.push(`${page.url()}: ${error.stack}`));
    page.on("console", (message) => {
      if (message.location().url.replace(/\/ui\/s\/\w+/, "") === this.#deletedPage && /status of 404/.test(message.text())) return;
      if (isAbortedFeed(message)) return;
      if (message.type() === "error" && !this.#expectedErrors.some((pattern) => pattern.test(message.text()))) {
        this.problems.push(`${message.location().url}: ${message.text()}`);
      }
    });
    page.on("request", (request) => {
      if (this.otherOrigins.includes(new URL(request.url()).origin)) return;
      if (!request.url().startsWith(`${this.base}/`)) this.problems.push(`foreign request: ${request.url()}`);
    });
  }

  /** Chromium logs every failed request, including those that a test provokes. */
  expectError(pattern) {
    this.#expectedErrors.push(pattern);
  }

  open(route) {
    const base = this.loginTarget?.slice(0, -1) ?? this.base;
    this.loginTarget = undefined;
    return this.page.goto(base + route);
  }

  button(name, scope = this.main) {
    return scope.getByRole("button", { name, exact: true });
  }

  link(name, scope = this.main) {
    return scope.getByRole("link", { name, exact: true }).first();
  }

  row(text) {
    return this.main.getByRole("row").filter({ hasText: text });
  }

  fill(label, value) {
    return this.main.getByLabel(label).first().fill(value);
  }

  /** Clicks an element and waits for the next page. */
  async navigate(locator) {
    await Promise.all([this.page.waitForEvent("load"), locator.click()]);
  }

  follow(name, scope) {
    return this.navigate(this.link(name, scope));
  }

  /** Submits a form, and continues past any warnings. */
  async press(name, scope) {
    await this.navigate(this.button(name, scope));
    if (await this.link("Continue").isVisible()) await this.follow("Continue");
  }

  async confirm(name, scope) {
    // A live page can refresh between the deletion of its object and the redirect.
    if (!scope && ["Delete", "Remove"].includes(name)) this.#deletedPage = this.page.url();
    await this.button(name, scope).click();
    await this.press("Confirm");
  }

  async logIn(token) {
    await this.fill("Token", token);
    await this.press("Log in");
  }

  async download(name) {
    const [download] = await Promise.all([this.page.waitForEvent("download"), this.link(name).click()]);
    return fs.readFile(await download.path(), "utf8");
  }

  /** Waits for a visible element, optionally with this text. */
  see(selector, hasText) {
    return this.page.locator(selector).filter({ hasText, visible: true }).first().waitFor();
  }

  seeState(label) {
    return this.see("#page-head .badge", new RegExp(`^${label}$`));
  }

  /** Checks the page in light and dark, and on a phone. */
  async inspect(name) {
    await this.page.evaluate(AXE);
    await this.#checkAccessibility(name, {});
    await this.page.emulateMedia({ colorScheme: "dark" });
    await this.#checkAccessibility(`${name}-dark`, { runOnly: ["color-contrast"] });
    await this.page.emulateMedia({ colorScheme: "light" });
    await this.page.setViewportSize(PHONE);
    const width = await this.page.evaluate(async () => {
      // Charts and the terminal resize in later frames.
      const root = document.documentElement;
      for (let frame = 0; frame < 30 && root.scrollWidth > innerWidth; frame++) await new Promise(requestAnimationFrame);
      return root.scrollWidth;
    });
    if (width > PHONE.width) this.problems.push(`${name}: ${width} pixels wide on a phone`);
    await this.screenshot(`${name}-phone`);
    await this.page.setViewportSize(DESKTOP);
  }

  async #checkAccessibility(name, options) {
    const violations = await this.page.evaluate(
      async (options) => (await window.axe.run({ preload: false, resultTypes: ["violations"], ...options })).violations,
      options,
    );
    for (const { id, impact, nodes } of violations) {
      if (["serious", "critical"].includes(impact)) this.problems.push(`${name}: ${id}: ${nodes[0].html}\n${nodes[0].failureSummary}`);
    }
    await this.screenshot(name);
  }

  async screenshot(name) {
    const directory = process.env.PRISM_SCREENSHOTS;
    if (directory) await this.page.screenshot({ path: path.join(directory, `${name}.png`), fullPage: true, caret: "initial" });
  }
}
