"""Runs the sandbox escape tests as root and as an unprivileged user."""

import re

from kit import SANDBOXES, check, main, run

PROGRAM = "PRISM_TEST_ROOT_ONLY=1 /files/escape every_probe_fails a_descriptor_as_working_directory"
# Built where the tests run, it may ask for a newer C library than this machine's.
STARTS = "GLIBC" not in run("/files/escape --list 2>&1", status=None)


@check("no probe finds a way out of a sandbox", SANDBOXES and STARTS, long=True)
def escape():
    said = run(PROGRAM, status=None, timeout=900)
    held = re.findall(r"^test .* ok", said, re.M)
    failed = re.findall(r"^test (.*) \.\.\. FAILED", said, re.M)
    why = re.findall(r"panicked at .*?(?=\nstack backtrace|\Z)", said, re.S) or [said[-400:]]
    assert held and not failed and "failed as" not in said, f"{len(held)} held, failed: {', '.join(failed)}; {'; '.join(why)[:2000]}"


main()
