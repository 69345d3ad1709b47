// Runs all browser tests in one process, so that they share a server and a browser.

import "./pages/checks.js";
import "./pages/login.js";
import "./pages/submit.js";
import "./pages/jobs.js";
import "./pages/logs.js";
import "./pages/sweeps.js";
import "./pages/pipelines.js";
import "./pages/workloads.js";
import "./pages/stacks.js";
import "./pages/builds.js";
import "./pages/journey.js";
import "./pages/storage.js";
import "./pages/sandboxes.js";
import "./pages/agents.js";
import "./pages/conversations.js";
import "./pages/forks.js";
import "./pages/pools.js";
import "./pages/live.js";
import "./pages/ended-login.js";
import "./pages/search.js";
import "./pages/administration.js";
import "./pages/overview.js";
import "./pages/links.js";
// Last, because it restarts the server.
import "./pages/users.js";
