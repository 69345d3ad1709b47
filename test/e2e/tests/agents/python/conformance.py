"""Runs LangGraph's checkpointer conformance suite and returns the number of passed checks."""

import uuid

import prism
from langgraph.checkpoint.conformance import checkpointer_test, validate
from prism.langgraph import PrismSaver


@checkpointer_test(name="PrismSaver")
async def saver():
    yield PrismSaver(f"{uuid.uuid4()}.db")


@prism.agent
async def suite() -> int:
    report = await validate(saver)
    report.print_report()
    assert report.passed_all_base() and report.passed_all()
    return sum(result.tests_passed for result in report.results.values())


suite.run()
