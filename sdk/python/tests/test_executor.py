"""The parts of `Executor` that need no server."""

import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

from prism.compute import local_modules
from prism.compute.batch import Batch
from prism.compute.batch_queue import BatchQueue


class ExecutorTest(unittest.TestCase):
    def test_a_waiting_call_is_cancelled_even_if_its_job_ends_at_once(self) -> None:
        client = mock.AsyncMock()
        batch = Batch(client, 1, single=True, show_output=False)
        future = batch.futures[0]
        client.call.side_effect = lambda *_, **__: batch.fail(RuntimeError("the job ended"))
        batch.start(mock.Mock())
        batch.stop()
        self.assertTrue(future.cancelled())

    def test_a_job_that_cannot_be_followed_is_cancelled(self) -> None:
        for cancel_error in (None, OSError("still unreachable")):
            client, queue = mock.AsyncMock(), BatchQueue(1)
            client.stream.side_effect = error = OSError("unreachable")
            client.call.side_effect = cancel_error
            batch = Batch(client, 1, single=True, show_output=False)
            future = batch.futures[0]
            queue.add(batch, lambda: mock.Mock(id="lost"))
            queue.join()
            self.assertIs(future.exception(), error)
            client.call.assert_awaited_once_with("POST", "jobs/lost/cancel", indexes=None)

    def test_a_linked_subpackage_is_found_once(self) -> None:
        with tempfile.TemporaryDirectory() as root, mock.patch("sys.path", [root, *sys.path]):
            for package, other in [("first", "second"), ("second", "first")]:
                Path(root, package).mkdir()
                Path(root, package, "__init__.py").touch()
                Path(root, package, "linked").symlink_to(Path(root, other))
            found = {name for name in local_modules.find({"first"}) if name.startswith("first/")}
        self.assertEqual(found, {"first/__init__.py", "first/linked/__init__.py"})
