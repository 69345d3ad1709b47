"""The internals of `prism.langgraph` and `prism.pydantic_ai`."""
