// A stand-in for an OpenAI-compatible server, on loopback.

import { once } from "node:events";
import http from "node:http";
import { json } from "node:stream/consumers";

/** Starts a server that quotes the last message. Each call uses 1,000 input and 100 output tokens. */
export async function startModel() {
  const server = http.createServer(async (request, response) => {
    const { model, messages } = await json(request);
    const message = { role: "assistant", content: `You said: ${messages.at(-1).content}` };
    const usage = { prompt_tokens: 1000, completion_tokens: 100, total_tokens: 1100 };
    response.setHeader("content-type", "application/json");
    response.end(JSON.stringify({ object: "chat.completion", model, choices: [{ index: 0, message, finish_reason: "stop" }], usage }));
  });
  await once(server.listen(0, "127.0.0.1").unref(), "listening");
  return `openai=http://host.prism.internal:${server.address().port}/v1`;
}
