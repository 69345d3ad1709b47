// Sends each text of its input to an A2A agent, and answers questions. caller.py does the same.

import { A2AAgent, A2AError, type Duration, agent } from "prism-runtime";

await agent("caller", async ({ url, texts, timeout = "5m", ca }: { url: string; texts: string[]; timeout?: Duration; ca?: string }) => {
  const peer = new A2AAgent(url, { token: process.env.PEER_TOKEN, ca, poll: "1s" });
  const outcomes = [];
  for (const text of texts) {
    try {
      let reply = await peer.send(text, { timeout });
      for (; reply.needsInput; reply = await peer.send("approve", { task: reply.task })) outcomes.push(reply.text);
      outcomes.push(reply.text);
    } catch (error) {
      if (!(error instanceof A2AError)) throw error;
      console.log(error.message);
      outcomes.push(error.code);
    }
  }
  return outcomes.join("; ");
}).run();
