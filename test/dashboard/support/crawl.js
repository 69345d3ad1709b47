// Follows the dashboard's links without rendering their pages.

/**
 * Runs in a logged-in tab. Pages that differ only in IDs and numbers count as one, and each value
 * of a parameter is tried once for each page, so the work does not grow with the records.
 * Each filter form is also sent once with `filterText` in every text field, if that is given.
 */
export async function crawl({ base, pagesMax, filterText }) {
  const { inSession } = await import(`${base}/ui/assets/js/session.js`);
  const generalize = (text) => text.replace(/[0-9a-z]{26}|\d+/gi, "#");
  const seen = new Set();
  const queue = [];
  const found = { pages: [], broken: [], actions: [], isComplete: false };

  function add(address, from, { mayBeGone = false, isFilter = false } = {}) {
    const url = new URL(address, from);
    // A sandbox's files are a whole system, with broken symbolic links of its own.
    const isFile = url.pathname.includes("/sandboxes/") && url.searchParams.has("path");
    if (isFile || !url.href.startsWith(`${base}/`)) return;
    const path = generalize(url.pathname);
    const params = [...url.searchParams].filter(([name, value]) => value && name !== "namespace");
    const keys = [path, ...params.map(([name, value]) => `${path}?${name}=${generalize(value)}`)];
    // An event outlives its subject, so its link must not stand for other links of that shape.
    const fresh = keys.filter((key) => !seen.has(key) && !(mayBeGone && seen.has(`event ${key}`)));
    for (const key of fresh) seen.add(mayBeGone ? `event ${key}` : key);
    if (fresh.length > 0) queue.push({ url: url.href, from, mayBeGone, isFilter });
  }

  function read(page, url) {
    for (const link of page.querySelectorAll("a[href]:not([href^='#'])")) {
      add(link.getAttribute("href"), url, { mayBeGone: link.closest("#table-events") !== null });
    }
    for (const form of page.querySelectorAll("main form[method=post]")) {
      found.actions.push(new URL(form.getAttribute("action") ?? "", url).href.slice(base.length));
    }
    for (const field of filterText ? page.querySelectorAll("form[role=search] input[type=search]") : []) {
      const target = new URL(field.form.getAttribute("action"), url);
      target.search = new URLSearchParams([...new FormData(field.form)]);
      target.searchParams.set(field.name, filterText);
      add(target, url, { isFilter: true });
    }
  }

  async function visit({ url, from, mayBeGone, isFilter }) {
    const response = await fetch(inSession(url), { headers: { accept: "text/html" } });
    found.pages.push(url.slice(base.length));
    if (!response.headers.get("content-type")?.startsWith("text/html") && response.ok) return response.body?.cancel();
    const page = new DOMParser().parseFromString(await response.text(), "text/html");
    const isPage = response.ok && page.body.classList.contains("app");
    if ((isFilter && isPage) || (mayBeGone && [404, 410].includes(response.status))) return;
    if (isPage && !page.getElementById("filter-problem")) return read(page, url);
    const cause = page.querySelector("[role=alert], #filter-problem")?.textContent.trim();
    found.broken.push(`${response.status} ${url} from ${from}: ${cause}`);
  }

  add(`${base}/`, location.href);
  while (queue.length > 0 && found.pages.length < pagesMax) await Promise.all(queue.splice(0, 4).map(visit));
  found.isComplete = queue.length === 0;
  return found;
}
