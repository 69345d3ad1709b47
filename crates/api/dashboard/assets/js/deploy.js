// Leaves a deploy's progress for the app's page, unless there are warnings to read.

import { inSession } from "./session.js";

function continueToApp() {
  const link = document.querySelector("a[data-continue]");
  if (link instanceof HTMLAnchorElement) location.replace(inSession(link.href));
}

document.addEventListener("prism:updated", continueToApp);
continueToApp();
