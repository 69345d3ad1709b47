"""Runs the official MCP conformance scenarios that apply to a server with only its own tools."""

import json
import os
import subprocess
import threading
from contextlib import closing
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest

CONFORMANCE = "/opt/prism-test/e2b/node/node_modules/.bin/conformance"
# These checks call a diagnostic tool that only the suite's reference server has.
NEED_TEST_TOOL = {
    "server-stateless": {
        "sep-2575-http-server-no-independent-requests-on-stream",
        "sep-2575-missing-capability-http-400",
        "sep-2575-server-no-log-without-loglevel",
        "sep-2575-server-rejects-undeclared-capability",
    }
}


class TokenProxy(BaseHTTPRequestHandler):
    """Adds the token, which the suite cannot send."""

    def forward(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.headers["Authorization"] = f"Bearer {os.environ['PRISM_TOKEN']}"
        with closing(HTTPConnection(os.environ["PRISM_URL"].removeprefix("http://"))) as server:
            server.request(self.command, self.path, body, self.headers)
            response = server.getresponse()
            self.send_response_only(response.status)
            for name, value in response.getheaders():
                if name.lower() != "transfer-encoding":
                    self.send_header(name, value)
            self.end_headers()
            self.wfile.write(response.read())

    do_GET = do_POST = do_DELETE = forward


@pytest.fixture(scope="module")
def url():
    with ThreadingHTTPServer(("127.0.0.1", 0), TokenProxy) as proxy:
        threading.Thread(target=proxy.serve_forever).start()
        yield f"http://127.0.0.1:{proxy.server_port}/mcp"
        proxy.shutdown()


@pytest.mark.parametrize(
    ("version", "scenario"),
    [
        ("2026-07-28", "tools-list"),
        ("2026-07-28", "caching"),
        ("2026-07-28", "http-header-validation"),
        ("2026-07-28", "server-stateless"),
        ("2025-11-25", "server-initialize"),
        ("2025-11-25", "ping"),
        ("2025-11-25", "tools-list"),
    ],
)
def test_scenario(url, version, scenario, tmp_path):
    options = ["--url", url, "--spec-version", version, "--scenario", scenario, "-o", tmp_path]
    subprocess.run(["/opt/prism-test/node/bin/node", CONFORMANCE, "server", *options], check=False)
    [report] = tmp_path.rglob("checks.json")
    checks = json.loads(report.read_text())
    assert any(check["status"] == "SUCCESS" for check in checks)
    failed = {check["id"] for check in checks if check["status"] == "FAILURE"}
    assert failed == NEED_TEST_TOOL.get(scenario, set())
