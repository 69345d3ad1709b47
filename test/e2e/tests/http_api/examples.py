"""Sends the example of each request in the document, and prints the operations that refuse theirs."""

import os

import requests

api, session = os.environ["api"], requests.Session()
session.headers["authorization"] = "Bearer " + os.environ["token"]
node = session.get(api + "/nodes").json()["items"][0]["name"]
paths = session.get(api + "/openapi.json").json()["paths"]
# A node that is drained runs nothing.
for path in sorted(paths, key=lambda path: "drain" in path):
    for method, operation in paths[path].items():
        if body := operation.get("requestBody", {}).get("content", {}).get("application/json"):
            names = {"nodes": node, "sweeps": "lowest", "sandboxes": "box"}
            is_workload = "/workloads/" in path
            if is_workload:
                session.get(api + "/workloads/clock?wait=1m")
            if "{exec}" in path:
                parent = "/workloads/clock" if is_workload else "/sandboxes/box"
                terminal = {"argv": ["sleep", "600"], "tty": {"rows": 9, "columns": 9}}
                names["exec"] = session.post(api + parent + "/exec", json=terminal).json()["id"]
            name = "clock" if is_workload else body["example"]["job"] if "/schedules/" in path else "it"
            url = api + path.removeprefix("/api/v1").format(id=names.get(operation["tags"][0]), name=name, exec=names.get("exec"))
            answer = session.request(method, url, json=body["example"])
            if not answer.ok:
                print(operation["operationId"], answer.text)
