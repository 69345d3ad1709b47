#!/usr/bin/python3 -IS
"""Prints a part of the JSON on standard input. Usage: field PATH | field EXPRESSION

A path looks like `instances.0.id`. Anything else is a Python expression, in which the document is `it`,
its fields are variables and nested fields are attributes:

    field 'len(items)'
    field '[state, error.code]'
    field 'item.name for item in items if item.leader'

Strings are printed as they are, and other values as compact JSON. A generator prints one value per line.
A missing field is an error. A field hides the built-in of the same name, as the cursor `next` does in lists.
"""

import json
import re
import sys
from types import GeneratorType, SimpleNamespace
from typing import Any


def evaluate(query: str, document: Any) -> Any:
    if re.fullmatch(r"[\w.-]+", query) and query != "it":
        for key in query.split("."):
            document = document[int(key)] if isinstance(document, list) else vars(document)[key]
        return document
    return eval(f"({query})", {**getattr(document, "__dict__", {}), "it": document})


def show(value: Any) -> str:
    if isinstance(value, str):
        return value
    return json.dumps(value, default=vars, ensure_ascii=False, separators=(",", ":"))


def main() -> None:
    [query] = sys.argv[1:]
    text = sys.stdin.buffer.read()
    try:
        result = evaluate(query, json.loads(text, object_hook=lambda fields: SimpleNamespace(**fields)))
        lines = [show(value) for value in (result if isinstance(result, GeneratorType) else [result])]
    except Exception as error:
        sys.exit(f"field: {query}: {error!r} in {text[:2000].decode(errors='replace')}")
    sys.stdout.buffer.write("".join(f"{line}\n" for line in lines).encode())


main()
