// Lint rules for the TypeScript SDK. scripts/setup-test-host installs the linter outside the checkout.

import { createRequire } from "node:module";

const require = createRequire("/opt/prism-test/typescript/lint/package.json");

export default [
  require("@eslint/js").configs.recommended,
  // The rules that need types would take several times as long.
  ...require("typescript-eslint").configs.recommended,
  {
    rules: {
      eqeqeq: "error",
      "max-len": ["error", 140],
      "max-lines-per-function": ["error", 70],
      "no-eval": "error",
      "@typescript-eslint/no-non-null-assertion": "error",
    },
  },
];
