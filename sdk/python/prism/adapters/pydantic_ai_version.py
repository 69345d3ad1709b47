"""Refuses an unsupported Pydantic AI, before an import of the adapter fails with an obscure error."""

import pydantic_ai

_OLDEST, _NEXT_MAJOR = (2, 80), (3, 0)

if not _OLDEST <= tuple(map(int, pydantic_ai.__version__.split(".")[:2])) < _NEXT_MAJOR:
    raise ImportError(
        f"prism.pydantic_ai does not support Pydantic AI {pydantic_ai.__version__}; "
        f"install 'pydantic-ai-slim>={_OLDEST[0]}.{_OLDEST[1]},<{_NEXT_MAJOR[0]}'"
    )
