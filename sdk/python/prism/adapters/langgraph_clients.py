"""Leaves the retries of a chat model's request to its step."""

from __future__ import annotations

from langchain_core.language_models import BaseChatModel


def without_client_retries(model: BaseChatModel) -> BaseChatModel:
    """Return a model that sends each request once. It is a copy, because other requests share the model."""
    if "max_retries" not in type(model).model_fields:
        return model
    copy = model.model_copy(update={"max_retries": 0})
    # A client that already exists no longer reads the model's field.
    for name, client in vars(model).items():
        if hasattr(client, "with_options") and hasattr(client, "max_retries"):
            vars(copy)[name] = client.with_options(max_retries=0)
    return copy
