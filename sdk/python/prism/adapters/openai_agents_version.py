"""Refuses an untested OpenAI Agents SDK. Its minor releases change the functions that the adapter wraps."""

import agents

_OLDEST, _NEWEST = (0, 27), (0, 30)

if not _OLDEST <= tuple(map(int, agents.__version__.split(".")[:2])) <= _NEWEST:
    raise ImportError(
        f"prism.openai_agents does not support the OpenAI Agents SDK {agents.__version__}; "
        f"install 'openai-agents>=0.{_OLDEST[1]},<0.{_NEWEST[1] + 1}'"
    )
