"""Tests the runner with AnyIO's worker threads, in which Pydantic AI runs plain functions."""

# needs: frameworks

import threading
import time

import anyio
from test_runner import Case

import prism


@prism.step
async def in_worker() -> int:
    return await anyio.to_thread.run_sync(lambda: time.sleep(0.03) or threading.get_ident())


class Workers(Case):
    def test_the_clock_waits_for_a_worker_that_predates_the_process(self):
        async def main():
            return await in_worker()

        anyio.run(anyio.to_thread.run_sync, int)
        self.assertTrue(self.start(main).result())

    def test_the_clock_does_not_wait_for_an_idle_worker_to_retire(self):
        @prism.step
        async def outlast_worker() -> bool:
            worker = await anyio.to_thread.run_sync(threading.current_thread)
            await anyio.sleep(60)
            return worker.is_alive()

        async def main():
            return await outlast_worker()

        self.assertTrue(self.start(main).result())
