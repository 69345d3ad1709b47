// The checks that every other test relies on.

import assert from "node:assert/strict";

import { browserTest, server } from "../support/fixture.js";

browserTest("the checks report a faulty page", async (tab) => {
  await tab.open("/ui/login");
  await tab.main.evaluate((main) => {
    main.appendChild(document.createElement("button")).setAttribute("style", "color: red");
    main.style.minWidth = "800px";
    main.querySelector("h1").style.color = "black";
  });
  await tab.inspect("faulty");
  await tab.page.goto(`${server.url}/ui/login`);
  await tab.page.close();
  const problems = tab.problems.splice(0).join("\n");
  for (const expected of [/Content Security Policy/, /button-name/, /faulty-dark: color-contrast/, /wide on a phone/, /foreign request/]) {
    assert.match(problems, expected);
  }
}, { loggedIn: false });
