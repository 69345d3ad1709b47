// Forking an agent from a turn, and its lineage.

import assert from "node:assert/strict";
import fs from "node:fs";
import path from "node:path";

import { MARKUP, browserTest, server } from "../support/fixture.js";

const BASKET = `
import prism

@prism.step
def order(item: str) -> None:
    pass

class Basket(prism.Actor):
    items: list[str] = []

    @prism.on_message
    def add(self, item: str) -> str:
        order(item)
        self.items.append(item)
        return " and ".join(self.items)

Basket.serve()
`;

browserTest("a fork starts from a turn, resends only on request and shows its lineage", async (tab) => {
  fs.writeFileSync(path.join(server.directory, "basket.py"), BASKET);
  await server.ctl("agent", "deploy", "basket", "--cpu=50m", "--memory=128Mi", "--", "python3", "basket.py");
  for (const item of ["tea", MARKUP]) await server.ctl("agent", "send", "basket/ada", item, "--wait");
  await tab.open("/ui/agents/basket:ada");
  await tab.follow("Fork after turn 1");
  await tab.see("#fork tbody", /order/);
  await tab.inspect("fork");
  await tab.fill("Name", "basket/ada");
  await tab.fill("Message", "milk");
  tab.expectError(/status of 409/);
  await tab.press("Create fork");
  await tab.see("[role=alert]", "basket/ada");
  await tab.fill("Name", "basket/bob");
  await tab.press("Create fork");
  await tab.see("#turn-2 .turn-reply", /^Reply:\s*tea and milk\s*$/);
  await tab.see("#origin", "basket/ada after turn 1");

  await tab.follow("basket/ada", tab.main.locator("#lineage"));
  await tab.follow("Fork after turn 1");
  await tab.main.getByLabel("Resend these messages first").check();
  await tab.press("Create fork");
  await tab.see("#turn-2 .turn-reply", `tea and ${MARKUP}`);
  await tab.inspect("conversation-fork");

  await tab.follow("basket/ada", tab.main.locator("#lineage"));
  assert.equal(await tab.main.locator("#lineage tbody tr").count(), 3);
  assert.equal(await tab.main.locator(".turn").count(), 2);
  await tab.inspect("conversation-lineage");
  await server.ctl("agent", "rm", "--type=basket", "--detach");
});
