"""Refuses an unsupported LangGraph, before an import of the adapter fails with an obscure error."""

import re
from importlib.metadata import version

# Older versions do not number a node's attempts, which tells a retry from a repeated call.
_OLDEST, _NEXT_MAJOR = (1, 1, 3), (2,)

if not _OLDEST <= tuple(map(int, re.findall(r"\d+", version("langgraph"))[:3])) < _NEXT_MAJOR:
    raise ImportError(
        f"prism.langgraph does not support LangGraph {version('langgraph')}; "
        f"install 'langgraph>={'.'.join(map(str, _OLDEST))},<{_NEXT_MAJOR[0]}'"
    )
