"""Drafts a greeting, crashes once, and waits for a person before it finishes."""

import os

import prism


@prism.step
def draft(name: str) -> str:
    print("drafting")
    return f"Hello, {name}"


@prism.agent
def greet(name: str) -> str:
    text = draft(name)
    if prism.info().fence == 1:  # only in the agent's first process
        print("crashing")
        os._exit(1)
    return text if prism.approval("Use this greeting?", text) else "rejected"


greet.run()
