// Analyses a file in a sandbox, pauses it and forks it, with the unchanged E2B SDK.

import { writeFile } from "node:fs/promises";
import { Sandbox } from "@e2b/code-interpreter";

/** @type {(box: Sandbox, command: string) => Promise<string>} */
const output = async (box, command) => (await box.commands.run(command)).stdout.trim();

const sandbox = await Sandbox.create({ allowInternetAccess: false });
try {
  await sandbox.files.write("rain.csv", "month,mm\nJan,78\nFeb,52\nMar,61\n");
  console.log("lines:", await output(sandbox, "wc -l < rain.csv"));

  const loaded = await sandbox.runCode("import pandas; rain = pandas.read_csv('rain.csv')");
  if (loaded.error) throw new Error(loaded.error.traceback);
  console.log("total:", (await sandbox.runCode("int(rain.mm.sum())")).text);

  const plot = await sandbox.runCode("rain.plot.bar(x='month')");
  const png = plot.results.find((result) => result.png)?.png;
  if (!png) throw new Error(plot.error?.traceback ?? "the cell returned no chart");
  await writeFile("rain.png", png, "base64");
  console.log("chart: rain.png");

  // The interpreter and its variables survive a pause.
  await sandbox.pause();
  await sandbox.connect();
  console.log("rows after a pause:", (await sandbox.runCode("len(rain)")).text);

  // A fork has its own copy of the files.
  const [fork] = await sandbox.fork();
  if (fork instanceof Error) throw fork;
  try {
    await fork.commands.run("echo Apr,44 >> rain.csv");
    console.log("fork:", await output(fork, "tail -n 1 rain.csv"));
  } finally {
    await fork.kill();
  }
  console.log("original:", await output(sandbox, "tail -n 1 rain.csv"));
} finally {
  await sandbox.kill();
}
