"""Sends the example of each request in the document, and prints the operations that refuse theirs."""

import os
import time

import requests

api, session = os.environ["api"], requests.Session()
session.headers["authorization"] = "Bearer " + os.environ["token"]
node = session.get(api + "/nodes").json()["items"][0]["name"]
paths = session.get(api + "/openapi.json").json()["paths"]


def task_url(path, operation):
    """Deploys a type that is served over A2A, and gives it a task that waits for an approval."""
    calls = [{"name": "receive", "receive": {}, "turn": True}, {"name": "ask", "approval": {"prompt": "Pay?"}, "wait": False}]
    spec = {"agent": "served", "command": ["sleep", "600"], "resources": {"cpu": "10m", "memory": "64Mi"}, "type": {"a2a": True}}
    session.put(api + "/agent-types/served", json=spec).raise_for_status()
    task = {"id": None}
    if operation == "AgentTaskApprove":
        task = session.post(api + "/agent-types/served/tasks", json={"key": "first"}).json()
        agent = api + "/agents/" + task["agent"].replace("/", "%2F")
        for _ in range(600):
            if session.get(agent).json()["fence"]:
                break
            time.sleep(0.1)
        for call in calls:
            session.post(agent + "/step?fence=1", json=call).raise_for_status()
    return api + path.removeprefix("/api/v1").format(name="served", id=task["id"])


def agent_url(path, operation):
    """Brings an agent into the state that the operation's example needs."""
    url = api + path.removeprefix("/api/v1")
    if operation.startswith(("AgentTask", "CallerToken")):
        return task_url(path, operation)
    if "/agent-types/" in path:
        return url.format(name="chat")
    if operation in ("AgentPut", "AgentUpgrade") or "/agents/" not in path:
        return url.format(name="nap", key="plan")
    name, approval = operation.lower(), None
    agent = f"{api}/agents/{name}"
    session.put(agent, json={"agent": name, "external": True}).raise_for_status()
    program = {"authorization": "Bearer " + session.post(agent + "/tokens", json={"kind": "program"}).json()["token"]}
    fence = f"?fence={session.post(agent + '/start', headers=program).json()['fence']}"
    if operation == "AgentResume":
        session.post(agent + "/pause")
    if operation in ("AgentFinish", "AgentWait"):
        session.post(agent + "/step" + fence, json={"name": "search"})
    if operation == "AgentWait":
        session.post(agent + "/finish" + fence, json={"name": "search", "result": 3})
    if operation == "AgentFork":
        session.post(agent + "/messages", json={"body": "hello"})
        session.post(agent + "/step" + fence, json={"name": "receive", "receive": {}, "turn": True})
        session.post(agent + "/stash" + fence, json={"number": 1, "state": {}, "turn": {}})
    if operation == "AgentTurnCancel":
        session.post(agent + "/messages", json={"body": "hello"})
    if operation == "AgentApprove":
        session.post(agent + "/step" + fence, json={"name": "ask", "approval": {"prompt": "Pay?"}, "wait": False}, headers=program)
        approval = session.get(agent).json()["approvals"][0]["id"]
    takes_fence = any(parameter["name"] == "fence" for parameter in paths[path]["post"]["parameters"])
    return url.format(name=name, id=approval) + (fence if takes_fence and operation != "AgentStart" else "")


def entered_url(path):
    """Starts the agent or task that an exec or channel needs, and a command in it."""
    spec = {"command": ["sleep", "600"], "resources": {"cpu": "10m", "memory": "64Mi"}}
    parent = api + ("/agents/entered" if "/agents/" in path else "/jobs/entered")
    if not session.get(parent).ok:
        if "/agents/" in path:
            session.put(parent, json={"agent": "entered", **spec}).raise_for_status()
        else:
            session.post(api + "/jobs", json={"job": "entered", **spec}).raise_for_status()
    for _ in range(600):
        started = session.post(parent + "/exec", json={"argv": ["sleep", "600"], "tty": {"rows": 9, "columns": 9}})
        if started.ok:
            break
        time.sleep(0.1)
    started.raise_for_status()
    return api + path.removeprefix("/api/v1").format(id="entered", name="entered", exec=started.json()["id"])


# A node that is drained runs nothing.
for path in sorted(paths, key=lambda path: "drain" in path):
    for method, operation in paths[path].items():
        if body := operation.get("requestBody", {}).get("content", {}).get("application/json"):
            names = {"nodes": node, "sweeps": "lowest", "sandboxes": "box"}
            is_workload = "/workloads/" in path
            if is_workload:
                session.get(api + "/workloads/clock?wait=1m")
            enters = operation["operationId"].startswith(("AgentExec", "AgentChannel", "TaskExec", "TaskChannel"))
            if "{exec}" in path and not enters:
                parent = "/workloads/clock" if is_workload else "/sandboxes/box"
                terminal = {"argv": ["sleep", "600"], "tty": {"rows": 9, "columns": 9}}
                names["exec"] = session.post(api + parent + "/exec", json=terminal).json()["id"]
            name = "clock" if is_workload else body["example"]["job"] if "/schedules/" in path else "it"
            if enters:
                url = entered_url(path)
            elif operation["operationId"] == "ModelBudgetSet":
                url = api + "/model-budgets/" + session.get(api + "/sandboxes/box").json()["id"]
            elif operation["tags"] == ["agents"]:
                url = agent_url(path, operation["operationId"])
            else:
                url = api + path.removeprefix("/api/v1").format(id=names.get(operation["tags"][0]), name=name, exec=names.get("exec"))
            answer = session.request(method, url, json=body["example"])
            if not answer.ok:
                print(operation["operationId"], answer.text)
