"""Runs LangChain's sandbox suite through langchain-e2b."""

import pytest
from e2b import Sandbox
from langchain_e2b import E2BSandbox
from langchain_tests import integration_tests


class TestPrism(integration_tests.SandboxIntegrationTests):
    @pytest.fixture(scope="class")
    def sandbox(self):
        with Sandbox.create(timeout=1800) as created:
            # Two checks run `python`, and Debian's /usr has only `python3`.
            created.commands.run("ln -s /usr/bin/python3 /run/prism/bin/python", user="root")
            yield E2BSandbox(sandbox=created)
