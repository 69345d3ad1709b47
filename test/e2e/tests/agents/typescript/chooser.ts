// Keeps the longest word of each message, which it finds with one fork for each word.

import { appendFileSync, readFileSync } from "node:fs";

import { actor, adopt, directory, fork, step } from "prism-runtime";

const keep = step("keep", (word: string) => {
  appendFileSync(`${directory()}/words`, word);
  return readFileSync(`${directory()}/words`, "utf8");
});

const chooser = actor("chooser", {
  init: () => ({ words: [] as string[] }),
  async onMessage({ words }, text: string): Promise<string> {
    const attempts = await Promise.all(
      text.split(" ").map(async (word) => {
        const copy = chooser.at(await fork(word));
        return { copy, file: await copy.attempt(word) };
      }),
    );
    const best = attempts.reduce((a, b) => (b.file.length > a.file.length ? b : a));
    await adopt(best.copy);
    return `${words.join("+")} ${best.file}`;
  },
  methods: {
    attempt({ words }, word: string) {
      words.push(word);
      return keep(word);
    },
  },
});

await chooser.run();
