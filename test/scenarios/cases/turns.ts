import { actor, approval, step } from "prism";
import { effect } from "../outside.ts";

const ask = step("ask", (style: string, text: string) => {
  effect("ask");
  return `${style} ${text}`;
});
const pay = step("pay", () => void effect("pay"));
const notify = step("notify", (_answer: string) => void effect("notify"));

const init = () => ({ history: [] as string[] });

async function answer(history: string[], style: string, text: string): Promise<string> {
  history.push(text);
  const reply = await ask(style, text);
  if (text === "bad") throw new RangeError("the message was refused");
  if (text === "hold") await approval("Continue?");
  if (text === "pay") await pay();
  return `${reply} ${history.length}`;
}

export const main = actor("old-chat", { init, onMessage: ({ history }, text: string) => answer(history, "brief", text) });

export const upgraded = actor("new-chat", {
  init,
  async onMessage({ history }, text: string) {
    const reply = await answer(history, "kind", text);
    await notify(reply);
    return reply;
  },
});
