"""Tests the check of a framework's version."""

import importlib
import sys
import unittest
from unittest import mock

from prism.adapters.versions import require_supported

UNSUPPORTED = {
    "langgraph": ("1.1.2", "2.0.0a1"),
    "openai_agents": ("0.26.2", "0.31.0"),
    "pydantic_ai": ("1.99.0", "2.9.0", "3.0.0b1"),
}


def installed(version):
    return mock.patch("prism.adapters.versions.version", return_value=version)


class Versions(unittest.TestCase):
    def test_a_version_in_the_range_is_accepted(self):
        for version in ("1.1.3", "1.1.10", "1.10.0rc1"):
            with installed(version):
                require_supported("langgraph")

    def test_the_import_of_an_adapter_refuses_another_version(self):
        for adapter, versions in UNSUPPORTED.items():
            for version in versions:
                with installed(version), mock.patch.dict(sys.modules):
                    sys.modules.pop(f"prism.{adapter}", None)
                    with self.assertRaisesRegex(ImportError, f"{version}; install"):
                        importlib.import_module(f"prism.{adapter}")
