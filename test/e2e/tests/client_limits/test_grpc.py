"""Uses a generated gRPC client at the node service's limits. The workloads stay stopped."""

import base64
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc
import pytest
from prism.node.v1 import node_pb2 as pb
from prism.node.v1.node_pb2_grpc import NodeServiceStub

files = [Path(name).read_bytes() for name in ("agent-ca.pem", "agent.key", "agent.pem")]
node = NodeServiceStub(grpc.secure_channel("127.0.0.1:50051", grpc.ssl_channel_credentials(*files)))


def stopped(name, **spec):
    return pb.ApplyWorkloadRequest(id=name, desired_state=pb.DESIRED_STATE_STOPPED, spec=spec)


def container(name, **fields):
    return stopped(name, container={"image": "python", "command": ["true"], **fields})


def stack(name, size=0):
    file = b"services: {a: {image: python, command: 'true', scale: 0}}\n".ljust(size, b"#")
    return stopped(name, compose={"compose_yaml": base64.b64encode(file)})


def check(request, limit, cause):
    assert node.ApplyWorkload(request(limit)).applied
    with pytest.raises(grpc.RpcError, match=cause):
        node.ApplyWorkload(request(limit + 1))


def test_an_id_has_256_bytes():
    check(lambda n: container("x" * n), 256, "256 bytes")
    check(lambda n: stack("y" * n), 256, "256 bytes")


def test_an_environment_has_64_kib():
    check(lambda n: container("env", env={"A": "$" * (n - 1)}), 64 << 10, "64 ?Ki|65,?536")


def test_a_request_has_1_mib():
    def request(size):
        message = stack("large", size * 3 // 4 - 30)
        message.spec.compose.compose_yaml += "\n" * (size - message.ByteSize())
        assert message.ByteSize() == size
        return message

    check(request, 1 << 20, "1048576")


@pytest.mark.parametrize(
    ("make", "kind", "limit"), [(container, pb.WORKLOAD_TYPE_CONTAINER, 1000), (stack, pb.WORKLOAD_TYPE_COMPOSE, 100)]
)
def test_a_list_continues_after_a_full_page(make, kind, limit):
    names = {f"{kind}{n}" for n in range(limit)} | {str(kind) * 256}
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(node.ApplyWorkload, map(make, names)))
    first = node.ListWorkloads(pb.ListWorkloadsRequest(type=kind))
    second = node.ListWorkloads(pb.ListWorkloadsRequest(type=kind, page_token=first.next_page_token))
    assert len(first.workloads) <= limit and not second.next_page_token
    assert names <= {status.id for status in [*first.workloads, *second.workloads]}
