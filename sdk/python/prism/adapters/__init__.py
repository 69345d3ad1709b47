"""The internals of `prism.langgraph`, `prism.openai_agents` and `prism.pydantic_ai`."""
