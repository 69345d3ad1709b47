// Loads the packages that scripts/setup-test-host installs outside the checkout.

import { createRequire } from "node:module";

export const requireTool = createRequire("/opt/prism-test/browser/package.json");
