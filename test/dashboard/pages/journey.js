// A service's whole life, from its repository to a restore, in the browser alone.

import assert from "node:assert/strict";

import { cleanUp, longBrowserTest, server } from "../support/fixture.js";
import { commit, serveGit } from "../support/git.js";
import { loadBusybox } from "../support/image.js";
import { resources } from "../support/server.js";
import { until } from "../support/wait.js";

const TOKEN = "git/hunter@2";
const PASSPHRASE = "a long hunter passphrase";

/** Keeps notes in a volume. With MODE=broken it starts well, but the first visit destroys the notes and crashes it. */
const APP = {
  "web/Dockerfile": 'FROM tools\nCOPY . /site\nCMD ["/busybox", "sh", "/site/start"]\n',
  "web/start": `trap exit TERM
    /busybox httpd -p $PORT -h /site
    until test "$MODE" = broken -a -f /data/damaged; do /busybox sleep 0.1; done
    echo "fatal: mode $MODE has damaged the notes"; exit 1`,
  "web/cgi-bin/notes": `#!/busybox sh
    test "$MODE" = broken && : > /data/notes > /data/damaged
    echo -n "$QUERY_STRING" >> /data/notes
    echo -en "Content-Type: text/plain\\r\\n\\r\\nkey=$API_KEY notes="; /busybox cat /data/notes`,
  "prism.yaml": JSON.stringify({ resources, update: { min_healthy: "0s" } }),
};

/** Requests the app by its host name, as a visitor does. */
async function visit(tab, note = "") {
  const response = await tab.page.request.get(`http://127.0.0.1/cgi-bin/notes?${note}`, { headers: { host: "notebook.example" } }).catch(() => undefined);
  return response?.text();
}

const serves = (tab, text) => until(`the app to serve ${text}`, async () => (await visit(tab)) === text);
const rolledOut = () => server.waitFor("/workloads/notebook", ({ rollout }) => rollout.phase === "COMPLETE");
const openSection = (tab, name) => tab.follow(name, tab.page.getByRole("navigation", { name: "Main" }));

async function openApp(tab) {
  await openSection(tab, "Workloads");
  await tab.follow("notebook");
}

async function deploy(tab) {
  const id = commit(`${server.directory}/git/notebook`, APP);
  using git = await serveGit(`${server.directory}/git`, TOKEN);
  await openSection(tab, "Workloads");
  await tab.follow("Deploy from Git");
  await tab.fill("Repository URL", `${git.url}/notebook`);
  await tab.fill("Directory", "web");
  await tab.fill("Variables", "MODE=normal");
  await tab.fill("Volumes", "/data");
  await tab.main.getByText("Private repository").click();
  await tab.fill("Access token", TOKEN);
  await tab.inspect("deploy");
  await tab.button("Deploy").click();
  await tab.see("#summary", id);
  await rolledOut();
}

async function configure(tab) {
  await tab.follow("Edit secrets");
  await tab.fill("Variable", "API_KEY");
  await tab.press("Review");
  await tab.fill("Value", "hunter3");
  await tab.press("Apply");
  await rolledOut();
  await tab.follow("Edit host names");
  await tab.fill("Host name", "notebook.example");
  await tab.main.getByLabel("HTTPS").uncheck();
  await tab.press("Review");
  await tab.press("Apply");
  await rolledOut();
  await serves(tab, "key=hunter3 notes=");
}

const openVolume = (tab) => tab.navigate(tab.main.locator("#volumes-section a[href*='/ui/volumes']"));

async function backUp(tab) {
  await openVolume(tab);
  assert.equal(await tab.button("Back up now").count(), 0);
  await tab.follow("Add a repository");
  await tab.fill("Name", "main");
  await tab.fill("Location", `${server.directory}/backups`);
  await tab.fill(/^Passphrase/, PASSPHRASE);
  await tab.fill("Repeat it", PASSPHRASE);
  await tab.main.getByLabel("I have a copy").check();
  await tab.inspect("repository-new");
  await tab.press("Add repository");
  await tab.inspect("repositories");
  await openApp(tab);
  await openVolume(tab);
  await tab.press("Back up now");
  await tab.link("Restore").waitFor();
  await tab.inspect("volume");
}

async function breakAndRollBack(tab) {
  await openApp(tab);
  await tab.follow("Edit variables");
  await tab.fill("MODE", "broken");
  await tab.press("Review");
  await tab.press("Apply");
  await rolledOut();
  await until("the app to crash", async () => (await visit(tab)) !== "key=hunter3 notes=precious");
  await tab.see("#failure pre", "mode broken has damaged the notes");
  await tab.confirm("Roll back", tab.main.locator("#summary"));
  await rolledOut();
  await serves(tab, "key=hunter3 notes=");
}

async function restore(tab) {
  await openVolume(tab);
  await tab.follow("Restore");
  await tab.inspect("restore");
  await tab.main.getByLabel("Replace all files").check();
  await tab.press("Restore");
  await serves(tab, "key=hunter3 notes=precious");
}

longBrowserTest("a new user deploys from Git, sets a secret and a host name, breaks the app, reads why, rolls back and restores", async (tab) => {
  await loadBusybox(server, "tools");
  await tab.open("/");
  await deploy(tab);
  await configure(tab);
  await visit(tab, "precious");
  await backUp(tab);
  await breakAndRollBack(tab);
  await restore(tab);
  assert.doesNotMatch(server.log + JSON.stringify(await server.api("/events?limit=1000")), /hunter/);
  await cleanUp(tab, "/workloads/notebook?volumes=true");
});
