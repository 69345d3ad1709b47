import * as prism from "prism";
import { effect } from "../outside.ts";

const commit = prism.step(
  "commit",
  (name: string, ifVersion: number) => {
    prism.currentStep().setKey(name, "committed", { ifVersion });
    prism.currentStep().send(name, "once");
    effect("commit");
  },
  { onCrash: "retry" },
);

export const main = prism.agent("sharing", async () => {
  const { name } = prism.info();
  const { version } = await prism.setKey(name, "first", { ifVersion: 0 });
  const stale = (await prism.setKey(name, "second", { ifVersion: 0 })).ok;
  await commit(name, version);
  const watched = (await prism.watchKey(name, version)).value;
  await prism.subscribe(name);
  await prism.publish(name, "news");
  await prism.timer("tick", "100ms");
  const mail = [];
  while (mail.length < 3) mail.push((await prism.receive()).body);
  await prism.timer("tick", null);
  await prism.deleteKey(name);
  return { stale, watched, mail, deleted: (await prism.getKey(name)).version };
});
