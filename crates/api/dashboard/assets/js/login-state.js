// Tells an ended login from an outage, and reports it in the same way on every page.

import { showConnection } from "./connection.js";
import { basePath, inSession } from "./session.js";

const CHECK_TIMEOUT_MS = 5000;

let hasEnded = false;

export class LoggedOutError extends Error {
  constructor() {
    super("Your session has ended.");
  }
}

/**
 * Fetches a dashboard address. Throws a `LoggedOutError` if the login was revoked, has expired or
 * was logged out, and then dispatches `prism:logged-out`. A later success dispatches `prism:logged-in`.
 * @param {string | URL} address
 * @param {RequestInit} [init]
 */
export async function request(address, init) {
  const response = await fetch(inSession(address), init);
  if (response.status === 401) {
    const error = new LoggedOutError();
    hasEnded = true;
    showConnection("expired", error.message);
    document.dispatchEvent(new Event("prism:logged-out"));
    throw error;
  }
  if (hasEnded && response.ok) {
    hasEnded = false;
    showConnection("connecting");
    document.dispatchEvent(new Event("prism:logged-in"));
  }
  return response;
}

/** Asks the server, because a broken stream does not tell its cause. An outage gives false. */
export async function isLoggedOut() {
  try {
    await request(`${basePath}ui/session`, { signal: AbortSignal.timeout(CHECK_TIMEOUT_MS) });
    return false;
  } catch (error) {
    return error instanceof LoggedOutError;
  }
}

// A login in another tab stores a new session, which this tab can use too.
window.addEventListener("storage", () => {
  if (hasEnded) void isLoggedOut();
});
