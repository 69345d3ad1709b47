import { agent, db, step } from "prism";
import { effect } from "../outside.ts";

const insert = step(
  "insert",
  (n: number) => {
    db((sql) => {
      sql.exec("CREATE TABLE IF NOT EXISTS squares (n PRIMARY KEY, square)");
      sql.prepare("INSERT INTO squares VALUES (?, ?)").run(n, n * n);
    });
    effect("insert");
  },
  { onCrash: "retry" },
);

const read = step("read", () => db((sql) => sql.prepare("SELECT square FROM squares ORDER BY n").all()));

export const main = agent("squares", async (count: number) => {
  for (let n = 0; n < count; n++) await insert(n);
  return (await read()).map((row) => row.square);
});
