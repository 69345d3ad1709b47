"""Runs Inspect's sandbox checks through inspect-sandboxes. Needs --asyncio-mode=auto."""

import pytest
from e2b import AuthenticationException, SandboxException
from inspect_ai.util._sandbox.self_check import *  # noqa: F403
from inspect_sandboxes.e2b._e2b import E2BSandboxEnvironment

ALWAYS_ROOT = (AssertionError, "the adapter accesses files as root, who ignores file modes")
NO_USER = (TypeError, "the adapter's file methods have no `user` parameter")
EXPECTED_FAILURES = {
    "test_read_file_not_allowed": ALWAYS_ROOT,
    "test_write_text_file_without_permissions": ALWAYS_ROOT,
    "test_write_binary_file_without_permissions": ALWAYS_ROOT,
    "test_read_file_as_user": NO_USER,
    "test_write_file_as_user": NO_USER,
    "test_exec_permission_error": (
        AssertionError,
        "the adapter returns the shell's status 126 and never raises PermissionError",
    ),
    "test_exec_as_nonexistent_user": (
        AuthenticationException,
        "E2B's protocol reports an unknown user as unauthenticated, which the adapter does not catch",
    ),
    "test_exec_large_command": (
        SandboxException,
        "the adapter joins 1 MiB into one argument, and Linux allows 128 KiB",
    ),
}


@pytest.fixture
async def sandbox_env(request):
    name = request.node.originalname
    await E2BSandboxEnvironment.task_init(name, None)
    environments = await E2BSandboxEnvironment.sample_init(name, None, {})
    if name in EXPECTED_FAILURES:
        raises, reason = EXPECTED_FAILURES[name]
        request.applymarker(pytest.mark.xfail(raises=raises, reason=reason, strict=True))
    yield environments["default"]
    await E2BSandboxEnvironment.sample_cleanup(name, None, environments, False)
