import pytest
from e2b import Sandbox


@pytest.fixture
def sandbox():
    with Sandbox.create() as created:
        yield created
