import { agent, patched, pin, receive, step } from "prism";
import { effect } from "../outside.ts";

const ask = step("ask", (style: string, language: string, text: string) => {
  effect("ask");
  return `${style} ${language} ${text}`;
});

const polish = step("polish", (answer: string) => {
  effect("polish");
  return answer.toUpperCase();
});

export const main = agent("old-chat", async () => {
  const answers = [];
  while (answers.length < 4) {
    const { body } = await receive<string>();
    answers.push(await ask(await pin("style", "brief"), "en", body));
  }
  return answers;
});

export const upgraded = agent("new-chat", async () => {
  const answers = [];
  while (answers.length < 4) {
    const { body } = await receive<string>();
    const answer = await ask(await pin("style", "kind"), await pin("language", "fr", { before: "en" }), body);
    answers.push((await patched("polish")) ? await polish(answer) : answer);
  }
  return answers;
});
