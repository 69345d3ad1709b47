// Passes each message on to one context of another agent. relay.py does the same.

import { setTimeout as delay } from "node:timers/promises";

import { A2AAgent, actor, step } from "prism-runtime";

function send(text: string) {
  const peer = new A2AAgent(String(process.env.PEER), { token: process.env.PEER_TOKEN, poll: "1s" });
  return peer.send(text, { context: "c" });
}

const tool = step("tool", async (text: string) => (await send(text)).text);

const count = step("count", async (number: number) => {
  if (number < 60) return;
  console.log("busy");
  await delay(600_000);
});

await actor("relay", {
  init: () => ({}),
  onMessage: async (_, text: string) => {
    if (text === "in-step") return tool("slow");
    const reply = await send(text);
    if (reply.needsInput) for (let number = 0; number <= 60; number++) await count(number);
    return reply.text;
  },
}).run();
