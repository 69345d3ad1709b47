// Behaviour of every page: the time zone, the search shortcut, confirmations and double clicks.

import { LoggedOutError, request } from "./login-state.js";
import { basePath } from "./session.js";

const DOUBLE_SUBMIT_MS = 2000;
const IMPACT_TIMEOUT_MS = 15000;
const YEAR_SECONDS = 365 * 24 * 60 * 60;

// The server formats every time in this zone, from the next request on.
const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
document.cookie = `prism_time_zone=${timeZone}; Path=${basePath}; Max-Age=${YEAR_SECONDS}; SameSite=Lax`;

// On a phone the sections are one scrolling row.
const section = document.querySelector(".sections [aria-current]");
if (section instanceof HTMLElement) {
  section.closest("nav")?.scrollTo({ left: section.offsetLeft - innerWidth / 3 });
}

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey) return;
  if (document.activeElement?.matches("input, textarea, select")) return;
  const search = document.getElementById("site-search");
  if (search instanceof HTMLInputElement) {
    event.preventDefault();
    search.focus();
    search.select();
  }
});

window.addEventListener("submit", (event) => {
  const form = event.target;
  if (event.defaultPrevented || !(form instanceof HTMLFormElement) || form.method !== "post")
    return;
  if (form.hasAttribute("aria-busy")) {
    event.preventDefault();
    return;
  }
  form.setAttribute("aria-busy", "true");
  setTimeout(() => form.removeAttribute("aria-busy"), DOUBLE_SUBMIT_MS);
});

/**
 * Loads the effects on stored data into a confirmation, which cannot be accepted meanwhile.
 * @param {Event} event
 */
async function showImpact({ target }) {
  if (!(target instanceof HTMLElement) || target.matches(":popover-open")) return;
  const impact = target.querySelector(".data-impact");
  const button = target.querySelector("button.danger");
  if (!(impact instanceof HTMLElement) || !(button instanceof HTMLButtonElement)) return;
  impact.textContent = "Checking stored data…";
  button.disabled = true;
  try {
    const signal = AbortSignal.timeout(IMPACT_TIMEOUT_MS);
    const response = await request(impact.dataset.source ?? "", { signal });
    if (!response.ok) throw new Error(response.statusText);
    impact.textContent = await response.text();
  } catch (error) {
    const cause = error instanceof LoggedOutError ? `${error.message} ` : "";
    impact.textContent = `${cause}The effect on stored data could not be checked.`;
  }
  button.disabled = false;
}

document.addEventListener("beforetoggle", showImpact, { capture: true });
