"""Runs with the pinned interpreter SDK, which ignores E2B_SANDBOX_URL and sends cells to https://49999-ID.DOMAIN."""

import socket

import pytest
from e2b_code_interpreter import Sandbox


@pytest.fixture
def resolved(monkeypatch):
    """Stands in for a wildcard DNS record, and returns the names that were looked up."""
    names = set()
    getaddrinfo = socket.getaddrinfo

    def resolve(host, *arguments, **options):
        names.add(host)
        return getaddrinfo("127.0.0.1" if host.endswith(".sandboxes.test") else host, *arguments, **options)

    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    return names


def test_cells_run_through_the_sandboxs_host_name(resolved):
    with Sandbox.create() as sandbox:
        sandbox.files.write("a", "6")
        sandbox.run_code("x = int(open('a').read())")
        assert sandbox.run_code("x * 7").text == "42"
        assert f"49999-{sandbox.sandbox_id}.sandboxes.test" in resolved
