// Behaviour of every page: the time zone, the search shortcut and protection from double clicks.

const DOUBLE_SUBMIT_MS = 2000;
const YEAR_SECONDS = 365 * 24 * 60 * 60;

// The server formats every time in this zone, from the next request on.
const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
const basePath = new URL("../../../", import.meta.url).pathname;
document.cookie = `prism_time_zone=${timeZone}; Path=${basePath}; Max-Age=${YEAR_SECONDS}; SameSite=Lax`;

// On a phone the sections are one scrolling row.
const section = document.querySelector(".sections [aria-current]");
if (section instanceof HTMLElement) {
  section.closest("nav")?.scrollTo({ left: section.offsetLeft - innerWidth / 3 });
}

document.addEventListener("keydown", (event) => {
  if (event.key !== "/" || event.ctrlKey || event.metaKey || event.altKey) return;
  if (document.activeElement?.matches("input, textarea, select")) return;
  const search = document.querySelector("input[type=search]");
  if (search instanceof HTMLInputElement) {
    event.preventDefault();
    search.focus();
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
