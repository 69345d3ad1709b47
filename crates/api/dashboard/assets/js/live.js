// Keeps the page current: the change feed reports what changed, and the page is fetched and merged.

import { markUpdated, pageAge, showAge, showConnection } from "./connection.js";
import { LoggedOutError, request } from "./login-state.js";
import { merge } from "./merge.js";
import { inSession } from "./session.js";

const TICK_MS = 1000;
/** Ages and resource readings change without a notice. */
const MAX_AGE_MS = 10_000;
/** The feed sends a notice at least every 10 seconds. */
const SILENCE_MS = 25_000;
const FETCH_TIMEOUT_MS = 15_000;
const RETRY_MS = 3000;
/** After an update, wait this many times its duration, so that a slow server gets less work. */
const REST_FACTOR = 3;
const LOST = "Connection lost. Reconnecting…";

const main = /** @type {HTMLElement} */ (document.getElementById("main"));

/** @type {EventSource | null} */
let feed = null;
let lastNoticeAt = 0;
let nextFetchAt = 0;
let isOutdated = false;
let isFetching = false;

function connect() {
  disconnect();
  lastNoticeAt = performance.now();
  feed = new EventSource(inSession(main.dataset.feed ?? ""));
  feed.addEventListener("error", dropFeed);
  // The first notice lists every topic, so a page catches up after each reconnection.
  feed.addEventListener("change", (event) => {
    /** @type {{topics: string[]}} */
    const { topics } = JSON.parse(event.data);
    const watched = main.dataset.topics?.split(" ") ?? [];
    lastNoticeAt = performance.now();
    isOutdated ||= topics.some((topic) => watched.includes(topic));
    tick();
  });
}

function disconnect() {
  feed?.close();
  feed = null;
}

/**
 * Falls back to fetching the page. That reveals the cause of the failure, and keeps the page
 * current behind a proxy that blocks streams.
 */
function dropFeed() {
  disconnect();
  isOutdated = true;
  nextFetchAt = Math.max(nextFetchAt, lastNoticeAt + RETRY_MS);
}

/** @param {string} [problem] Absent if the login has ended, which `request` reports. */
function fail(problem) {
  disconnect();
  isOutdated = true;
  nextFetchAt = performance.now() + RETRY_MS;
  if (problem && !document.hidden) showConnection("lost", problem);
}

async function refresh() {
  const startedAt = performance.now();
  const response = await request(location.href, { signal: AbortSignal.timeout(FETCH_TIMEOUT_MS) });
  const text = await response.text();
  if (!response.ok) {
    const hasReason = response.headers.get("content-type")?.startsWith("text/plain");
    return fail(hasReason ? `Cannot update: ${text}.` : LOST);
  }
  await merge(main, text);
  markUpdated();
  const now = performance.now();
  nextFetchAt = Math.max(nextFetchAt, now + Math.min((now - startedAt) * REST_FACTOR, MAX_AGE_MS));
  if (document.hidden) return;
  if (!feed) connect();
  showConnection("live");
}

function tick() {
  if (document.hidden) return;
  showAge();
  if (feed && performance.now() - lastNoticeAt > SILENCE_MS) dropFeed();
  const isDue = isOutdated || pageAge() >= MAX_AGE_MS;
  if (!isDue || isFetching || performance.now() < nextFetchAt) return;
  isOutdated = false;
  isFetching = true;
  refresh()
    .catch((error) => fail(error instanceof LoggedOutError ? undefined : LOST))
    .finally(() => {
      isFetching = false;
    });
}

/** A browser opens only six HTTP/1.1 connections to a host, so hidden tabs must not hold one. */
function followVisibility() {
  showConnection(document.hidden ? "paused" : "connecting");
  if (document.hidden) disconnect();
  else connect();
}

document.addEventListener("visibilitychange", followVisibility);
setInterval(tick, TICK_MS);
followVisibility();
