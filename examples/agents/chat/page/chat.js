// Shows one agent's feed. Messages are always set as text, never as markup.

/** @typedef {{id: string, role: string, content: string, isOpen?: boolean}} Message */

const RETRY_MS = 2000;
/** The author of each step's text. @type {Record<string, string>} */
const ROLES = { hear: "user", answer: "assistant", order: "tool", note: "note" };

const byId = (/** @type {string} */ id) => /** @type {HTMLElement} */ (document.getElementById(id));
const input = /** @type {HTMLInputElement} */ (document.querySelector("input"));
const pause = () => new Promise((resolve) => setTimeout(resolve, RETRY_MS));
const roleOf = (/** @type {string} */ step) => ROLES[step.match(/(\w+)[^/]*$/)?.[1] ?? ""];
const report = (/** @type {unknown} */ status) => (byId("status").textContent = String(status));

let session = { agent: "", token: "" };
let lastEventId = "";
/** The agent's own record of the conversation. @type {Message[]} */
let saved = [];
/** The messages that the feed has carried, by step. @type {Map<string, Message>} */
const live = new Map();
/** @type {Map<string, HTMLElement>} */
const approvals = new Map();
let historyRequest = 0;

/**
 * Sends a request to the agent. The idempotency key makes resending safe.
 * @param {string} path
 * @param {unknown} body
 */
async function post(path, body) {
  const key = crypto.randomUUID();
  for (let attempt = 1; ; attempt++) {
    const headers = { authorization: `Bearer ${session.token}`, "content-type": "application/json", "idempotency-key": key };
    const response = await fetch(`${session.agent}/${path}`, { method: "POST", headers, body: JSON.stringify(body) }).catch(() => undefined);
    const reply = await response?.json().catch(() => undefined);
    if (response?.ok && reply) return reply;
    if (reply?.retryable === false || attempt === 15) throw new Error(reply?.message ?? "the server is unreachable");
    await pause();
  }
}

async function loadHistory() {
  const request = ++historyRequest;
  while (request === historyRequest) {
    const call = await post("calls?wait=30s", { method: "history", timeout: "30s" }).catch((error) => void report(error));
    if (request === historyRequest && call?.state === "COMPLETED") {
      saved = call.result;
      // The agent forgets its oldest turns, which must not reappear after the ones that it kept.
      const ids = [...live.keys()];
      const newest = ids.findLastIndex((id) => saved.some((message) => message.id === id));
      ids.slice(0, newest + 1).forEach((id) => live.delete(id));
      return render();
    }
    await pause();
  }
}

function messages() {
  const known = new Set(saved.map(({ id }) => id));
  return [...saved, ...[...live.values()].filter(({ id }) => !known.has(id))].filter(({ content }) => content);
}

function render() {
  const all = messages();
  const list = byId("messages");
  while (list.children.length > all.length) list.lastElementChild?.remove();
  all.forEach(({ role, content }, index) => {
    const line = list.children[index] ?? list.appendChild(document.createElement("p"));
    line.className = role;
    if (line.textContent !== content) line.textContent = content;
  });
  const last = all.at(-1);
  const isAnswering = last?.isOpen || last?.role === "user" || last?.role === "tool";
  byId("stop").toggleAttribute("disabled", !isAnswering || approvals.size > 0);
}

/** @param {string} id */
function removeApproval(id) {
  approvals.get(id)?.remove();
  approvals.delete(id);
}

/** @type {Record<string, (data: any) => void>} */
const handlers = {
  reset({ id }) {
    if (id) return void live.delete(id);
    live.clear();
    [...approvals.keys()].forEach(removeApproval);
    loadHistory();
  },
  text({ id, step, text }) {
    live.set(id, { id, role: roleOf(step), content: (live.get(id)?.content ?? "") + text, isOpen: true });
  },
  step({ id, step, stream }) {
    removeApproval(id);
    const message = live.get(id);
    if (message) message.isOpen = false;
    if (roleOf(step) && stream !== "completed") {
      live.delete(id);
      loadHistory();
    }
  },
  approval({ id, prompt }) {
    if (approvals.has(id)) return;
    const line = byId("approvals").appendChild(document.createElement("p"));
    line.textContent = prompt;
    for (const label of ["Approve", "Deny"]) {
      const button = line.appendChild(document.createElement("button"));
      button.textContent = label;
      button.onclick = () => post(`approvals/${id}`, { approve: label === "Approve" }).catch(report);
    }
    approvals.set(id, line);
  },
  state: ({ state, reason }) => report(reason ? `${state} (${reason})` : state),
};

/** Follows the feed until it needs a new token. Resolves to whether the agent can continue. */
function follow() {
  const query = new URLSearchParams({ access_token: session.token, ...(lastEventId && { last_event_id: lastEventId }) });
  const feed = new EventSource(`${session.agent}/feed?${query}`);
  for (const [name, handle] of Object.entries(handlers)) {
    feed.addEventListener(name, (event) => {
      lastEventId = event.lastEventId;
      handle(JSON.parse(event.data));
      render();
    });
  }
  return new Promise((resolve) => {
    feed.addEventListener("end", (event) => {
      feed.close();
      resolve(JSON.parse(event.data).reason !== "finished");
    });
    // The browser resumes a broken connection itself, but not a refused one.
    feed.onerror = () => (feed.readyState === EventSource.CLOSED ? resolve(true) : report("Reconnecting"));
  });
}

byId("form").onsubmit = (event) => {
  event.preventDefault();
  const body = input.value;
  input.value = "";
  post("messages", { subject: "say", body }).catch((error) => {
    input.value ||= body;
    report(error);
  });
};

byId("stop").onclick = () => {
  const turn = messages().findLast(({ role }) => role === "user");
  post("messages", { subject: "stop", body: turn?.id ?? null }).catch(report);
};

for (;;) {
  const response = await fetch("session", { method: "POST" }).catch(() => undefined);
  if (response?.ok) {
    session = await response.json();
    if (!(await follow())) break;
  } else {
    report("Cannot start a session");
  }
  await pause();
}
