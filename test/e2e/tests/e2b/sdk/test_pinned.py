"""Runs with the older SDK that frameworks pin. It validates the key's format and uses the v1 routes."""

from e2b import Sandbox


def test_files_and_commands_work_after_a_pause(sandbox):
    sandbox.files.write("a", "kept")
    sandbox.pause()
    assert not sandbox.is_running()
    assert Sandbox.connect(sandbox.sandbox_id).commands.run("cat a").stdout == "kept"


def test_list_and_info_agree(sandbox):
    [listed] = Sandbox.list().next_items()
    assert (listed.sandbox_id, listed.end_at) == (sandbox.sandbox_id, sandbox.get_info().end_at)
