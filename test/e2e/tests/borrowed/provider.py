"""A pool provider that only records requests, so that a test can start the worker itself."""

import json
import pathlib
import sys

request = json.load(sys.stdin)
machines = pathlib.Path(sys.argv[1])
machines.mkdir(exist_ok=True)
if request["action"] == "create":
    draft = machines / "draft"
    draft.write_text(json.dumps(request))
    draft.rename(machines / f"{request['machine']}.json")
    print(json.dumps({"id": request["machine"]}))
elif request["action"] == "remove":
    (machines / f"{request['machine']}.json").unlink(missing_ok=True)
else:
    names = [path.stem for path in machines.glob("*.json")]
    print(json.dumps({"machines": [{"name": n, "id": n, "state": "running"} for n in names]}))
