// A job and a sweep through the client that openapi-generator makes for `typescript-fetch`.

import { Configuration, JobsApi, SweepsApi } from "./index";

declare const process: { env: Record<string, string> };

async function main(): Promise<void> {
  const server = new Configuration({ basePath: process.env.server, accessToken: process.env.token });
  const [jobs, sweeps] = [new JobsApi(server), new SweepsApi(server)];
  const printing = (name: string) => ["printf", '{"n": %s}', name];
  const job = await jobs.jobSubmit({ jobSubmission: { job: "a", command: printing("{index}"), array: 2, retries: 1, outputs: ["out"] } });
  const sweep = await sweeps.sweepSubmit({ sweepSubmission: { sweep: "b", command: printing("{x}"), space: { x: [7, 8] }, search: "grid" } });
  console.log((await jobs.jobGet({ id: job.id, wait: "5m" })).status);
  console.log(...(await jobs.jobResults({ id: job.id, format: "json" })).map((task) => task.result.n));
  console.log((await sweeps.sweepGet({ id: sweep.id, wait: "5m" })).status);
  console.log(...(await sweeps.sweepResults({ id: sweep.id })).map((beam) => beam.result.n));
}

main();
