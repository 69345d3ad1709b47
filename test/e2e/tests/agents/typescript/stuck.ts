// Node.js would exit with status 0 here, which must not complete the agent.

import { agent } from "prism";

void agent("stuck", () => new Promise(() => undefined)).run();
