"""Analyses a file in a sandbox, pauses it and forks it, with the unchanged E2B SDK."""

import base64
from pathlib import Path

from e2b_code_interpreter import Sandbox

with Sandbox.create(allow_internet_access=False) as sandbox:
    sandbox.files.write("rain.csv", "month,mm\nJan,78\nFeb,52\nMar,61\n")
    print("lines:", sandbox.commands.run("wc -l < rain.csv").stdout.strip())

    loaded = sandbox.run_code("import pandas; rain = pandas.read_csv('rain.csv')")
    if loaded.error:
        raise SystemExit(loaded.error.traceback)
    print("total:", sandbox.run_code("int(rain.mm.sum())").text)

    plot = sandbox.run_code("rain.plot.bar(x='month')")
    png = next(result.png for result in plot.results if result.png)
    Path("rain.png").write_bytes(base64.b64decode(png))
    print("chart: rain.png")

    # The interpreter and its variables survive a pause.
    sandbox.pause()
    sandbox.connect()
    print("rows after a pause:", sandbox.run_code("len(rain)").text)

    # A fork has its own copy of the files.
    [fork] = sandbox.fork()
    if isinstance(fork, Exception):
        raise fork
    with fork:
        fork.commands.run("echo Apr,44 >> rain.csv")
        print("fork:", fork.commands.run("tail -n 1 rain.csv").stdout.strip())
    print("original:", sandbox.commands.run("tail -n 1 rain.csv").stdout.strip())
