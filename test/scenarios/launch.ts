// Runs `main` or `upgraded` of a scenario as an agent.

import type { Agent } from "prism";

const [, , name, version = "main"] = process.argv;
const code = (await import(`./cases/${name}.ts`)) as Record<string, Agent<unknown, unknown>>;
await code[version]?.run();
