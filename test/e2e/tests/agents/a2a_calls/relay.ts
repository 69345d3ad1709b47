// Passes each message on to one context of another agent. relay.py does the same.

import { A2AAgent, actor } from "prism-runtime";

const connect = () => new A2AAgent(String(process.env.PEER), { token: process.env.PEER_TOKEN, poll: "1s" });
const early = process.env.HANDLE === "early" ? connect() : undefined;

await actor("relay", {
  init: () => ({}),
  onMessage: async (_, text: string) => (await (early ?? connect()).send(text, { context: "c" })).text,
}).run();
