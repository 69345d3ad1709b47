// An actor's conversation, and the model calls of agents and jobs.

import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";

import { MARKUP, browserTest, server } from "../support/fixture.js";
import { startModel } from "../support/model.js";

const SHOP = `
import json, os, urllib.request
import prism

@prism.step(on_crash="retry")
def answer(text: str) -> str:
    body = {"model": "shop-model", "max_tokens": 100, "messages": [{"role": "user", "content": text}]}
    url = os.environ["OPENAI_BASE_URL"] + "/chat/completions"
    request = urllib.request.Request(url, json.dumps(body).encode(), {"Content-Type": "application/json"})
    return json.load(urllib.request.urlopen(request))["choices"][0]["message"]["content"]

class Shop(prism.Actor):
    @prism.on_message
    def chat(self, text: str) -> str:
        if text == "unicorn":
            raise ValueError("we have no unicorns")
        if text == "ping":
            return "pong" * 2000
        reply = answer(text)
        if text.startswith("order") and not prism.approval("Place the order?"):
            return "The order was denied."
        return reply

Shop.serve()
`;

const api = startModel();

/** Deploys the shop. Each of its model calls costs 2 cents. */
async function deploy(type, ...flags) {
  fs.writeFileSync(path.join(server.directory, "shop.py"), SHOP);
  await server.ctl("model", "price", "set", "shop-model", "--input-usd=10", "--output-usd=100");
  await server.ctl("agent", "deploy", type, `--model-api=${await api}`, "--cpu=50m", "--memory=128Mi", ...flags, "--", "python3", "shop.py");
}

async function say(tab, text) {
  await tab.fill("Message", text);
  await tab.press("Send");
}

browserTest("a conversation shows each turn with its model call, and takes a message and an approval", async (tab) => {
  await deploy("shop", "--keep-model-bodies");
  await server.ctl("agent", "send", "shop/ada", MARKUP, "--wait");
  await tab.open("/ui/agents/shop:ada");
  await tab.see("#turn-1 .turn-reply", `You said: ${MARKUP}`);
  await tab.see("#turn-1 header", "cost $0.02");
  await say(tab, "unicorn");
  await tab.see("#turn-2 .turn-error", "we have no unicorns");

  await say(tab, "order tea");
  await tab.see("#turn-3 .turn-message", "order tea");
  await tab.see("#turn-3 .nested", "1,000 in, 100 out");
  await tab.see("#conversation .approval", "Place the order?");
  await tab.inspect("conversation");
  await tab.press("Approve");
  await tab.see("#turn-3 .turn-reply", "You said: order tea");
  await tab.see("#model-calls", "$0.04");

  await tab.follow("Turn 1");
  await tab.follow("answer");
  await tab.see("#result", MARKUP);
  await tab.follow("shop/ada");
  await tab.follow("All calls");
  await tab.inspect("model-calls");
  await tab.follow("shop-model", tab.row("turn 1"));
  await tab.see("#response", MARKUP);
  await tab.inspect("model-call");
  await tab.follow("1");
  await tab.follow("Journal");
  await tab.see("#timeline", "receive");
  await server.ctl("agent", "cancel", "shop/ada");
});

browserTest("earlier turns are paged, an invalid message is kept and the type is rolled back", async (tab) => {
  await deploy("echo");
  for (let turn = 0; turn < 11; turn++) await server.api("/agents/echo%2Fbob/messages", { body: "ping" });
  await tab.open("/ui/agents/echo:bob");
  await tab.see("#turn-11 .turn-reply", "pong");
  assert.equal(await tab.button("Roll back type").count(), 0);
  await tab.follow("Earlier turns");
  assert.equal(await tab.main.locator(".turn").count(), 1);
  assert.equal(JSON.parse(await tab.download("Download")), "pong".repeat(2000));

  await tab.main.getByLabel("Send as JSON").check();
  tab.expectError(/status of 400/);
  await say(tab, "ping");
  await tab.see("[role=alert]", "message");
  assert.equal(await tab.main.getByLabel("Message").inputValue(), "ping");
  await say(tab, '"ping"');
  await tab.see("#turn-12 .turn-reply", "pong");

  await deploy("echo", "--env=MOOD=new");
  await tab.see("#details", "version 2");
  await tab.confirm("Roll back type");
  await tab.see("#details", "version 1");
  await server.ctl("agent", "cancel", "echo/bob");
});

browserTest("an agent that has used up its model budget continues with a higher one", async (tab) => {
  await deploy("thrifty", "--max-model-usd=0.01");
  for (const body of ["tea", "milk"]) await server.api("/agents/thrifty%2Feve/messages", { body });
  await tab.open("/ui/agents/thrifty:eve");
  await tab.seeState("Paused");
  await tab.see("#model-calls", "$0.02 of $0.01");
  assert.equal(await tab.button("Resume").count(), 0);
  await tab.inspect("conversation-paused");
  await tab.follow("Raise model budget…");
  await tab.fill("Cost in US dollars", "plenty");
  tab.expectError(/status of 400/);
  await tab.press("Save");
  await tab.see("[role=alert]", "plenty");
  await tab.inspect("model-budget");
  await tab.fill("Cost in US dollars", "1");
  await tab.press("Save");
  await tab.see("#turn-2 .turn-reply", "You said: milk");
  await server.ctl("agent", "cancel", "thrifty/eve");
});

browserTest("a job's unpriced call has an unknown cost, and other jobs show no calls", async (tab) => {
  await tab.open(`/ui${await server.finished(await server.submit("modelless", "true"))}`);
  assert.equal(await tab.main.locator("#model-calls").count(), 0);

  const body = JSON.stringify({ model: "homemade", messages: [{ role: "user", content: "hi" }] });
  const script = `curl -fsS "$OPENAI_BASE_URL/chat/completions" -H content-type:application/json -d '${body}'`;
  await tab.open(`/ui${await server.finished(await server.submit("asking", script, { model_apis: [await api] }))}`);
  await tab.see("#model-calls .facts", /Unknown.*1,100.*1 unpriced/s);
  await tab.see("#model-calls tbody", /homemade.*Unknown/s);
  await tab.inspect("job-model-calls");
  await tab.open("/ui/usage");
  await tab.see("tbody", /Unknown|At least/);
  await tab.inspect("usage-models");
});
