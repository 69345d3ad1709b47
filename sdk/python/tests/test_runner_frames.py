"""Tests how the runner inspects the frames of other threads."""

import gc
import sys
import unittest

from prism.testing.threads import read_variables


class ReadVariables(unittest.TestCase):
    def test_no_garbage_collection_starts_while_a_frame_is_read(self):
        interrupted = []

        def note(_phase, _info):
            interrupted.append(sys._getframe(1).f_code)

        self.addCleanup(gc.set_threshold, *gc.get_threshold())
        self.addCleanup(gc.callbacks.remove, note)
        frame = sys._getframe()
        gc.disable()
        # Only a dict that does not come from the free list can start a collection.
        dicts = [{} for _ in range(200)]
        gc.callbacks.append(note)
        gc.set_threshold(1)
        gc.enable()
        variables = read_variables(frame)
        if sys.version_info < (3, 12):
            self.assertNotIn(read_variables.__code__, interrupted)
        self.assertIs(variables["dicts"], dicts)
        self.assertTrue(gc.isenabled())
