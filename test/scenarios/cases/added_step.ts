import { agent, receive, step } from "prism";
import { effect } from "../outside.ts";

const mail = step("mail", (_text: string) => void effect("mail"));

const sms = step("sms", (_to: string, text: string) => {
  effect("sms");
  return `sent ${text}`;
});

export const main = agent("old-loop", async () => {
  for (let turn = 0; turn < 4; turn++) await mail((await receive<string>()).body);
});

export const upgraded = agent("new-loop", async () => {
  const receipts = [];
  while (receipts.length < 4) {
    const { body } = await receive<string>();
    await mail(body);
    receipts.push(await sms("+100", body));
  }
  return receipts;
});
