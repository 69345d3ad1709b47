"""Drives the node at the address in the first argument, starting with the apply request on standard input."""

import sys
import time
from pathlib import Path
from urllib.request import urlopen

import grpc
from google.protobuf import json_format
from prism.node.v1 import node_pb2 as pb
from prism.node.v1.node_pb2_grpc import NodeServiceStub

credentials = grpc.ssl_channel_credentials(*(Path(name).read_bytes() for name in ("agent-ca.pem", "agent.key", "agent.pem")))
node = NodeServiceStub(grpc.secure_channel(sys.argv[1], credentials))


def wait_for(read, expected):
    deadline = time.monotonic() + 90
    while (found := read()) != expected:
        assert time.monotonic() < deadline, f"expected {expected!r}, found {found!r}"
        time.sleep(0.2)


def page():
    try:
        with urlopen("http://127.0.0.1:8080/", timeout=10) as response:
            return response.read().decode().strip()
    except OSError:
        return None


def state():
    try:
        return node.GetWorkloadStatus(pb.GetWorkloadStatusRequest(id="web")).status.actual_state
    except grpc.RpcError as error:
        return error.code()


wait_for(lambda: node.HealthCheck(pb.HealthCheckRequest()).healthy, True)
request = json_format.Parse(sys.stdin.read(), pb.ApplyWorkloadRequest())
assert node.ApplyWorkload(request).applied
wait_for(state, pb.ACTUAL_STATE_RUNNING)
wait_for(page, "hello")
assert node.GetResources(pb.GetResourcesRequest()).allocated.memory_bytes == request.spec.container.resources.memory_bytes

# A changed spec takes effect only with a new revision ID.
request.spec.container.env["GREETING"] = "goodbye"
assert node.ApplyWorkload(request).skipped
assert page() == "hello"
request.revision_id = "r2"
assert node.ApplyWorkload(request).applied
wait_for(page, "goodbye")
[listed] = node.ListWorkloads(pb.ListWorkloadsRequest()).workloads
assert (listed.id, listed.revision_id, listed.kind) == ("web", "r2", "container"), listed

request.desired_state = pb.DESIRED_STATE_STOPPED
assert node.ApplyWorkload(request).applied
wait_for(state, pb.ACTUAL_STATE_STOPPED)
assert page() is None

assert node.DeleteWorkload(pb.DeleteWorkloadRequest(id="web")).existed
wait_for(state, grpc.StatusCode.NOT_FOUND)
