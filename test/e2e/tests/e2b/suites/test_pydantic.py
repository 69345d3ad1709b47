"""Runs Pydantic AI's workspace suite, with every optional rule, through its E2B backend."""

import pytest
from e2b import AsyncSandbox, Sandbox
from pydantic_ai.workspaces.conformance import WorkspaceBackendSuite
from pydantic_ai_harness.e2b_sandbox import E2BSandboxBackend


@pytest.fixture
def anyio_backend():
    return "asyncio"


class TestPrism(WorkspaceBackendSuite):
    @pytest.fixture
    def fresh_backend(self):
        backends = []

        def create():
            backends.append(E2BSandboxBackend())
            return backends[-1]

        yield create
        for backend in backends:
            if backend.ref:
                Sandbox.kill(backend.ref.id)

    @pytest.fixture
    def backend(self, fresh_backend):
        return fresh_backend()

    @pytest.fixture
    def attach_backend(self):
        return lambda ref: E2BSandboxBackend(ref=ref)

    @pytest.fixture
    def destroy_environment(self):
        return lambda backend: AsyncSandbox.kill(backend.ref.id)
