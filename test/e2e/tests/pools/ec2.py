"""A stand-in for EC2 in front of moto. Prints its loopback address.

It checks signatures with botocore and runs each instance's user data as a process. Arguments add faults:

lose-responses  performs every RunInstances and the first TerminateInstances, then closes the connection
list-late       omits an instance from listings for its first seconds
duplicate       creates a second instance, which never boots, for each request
"""

import base64
import json
import os
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl
from xml.etree import ElementTree

import boto3
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from moto.server import ThreadedMotoServer
from urllib3 import PoolManager

CREDENTIALS = Credentials("dummy-access-key", "dummy-secret-key", "dummy-session-token")
LISTING_DELAY = 5
AUTH_FAILURE = b"""<Response><Errors><Error><Code>AuthFailure</Code>
<Message>AWS was not able to validate the provided access credentials</Message></Error></Errors></Response>"""

faults = set(sys.argv[1:])
lock = threading.Lock()
created = {}
processes = {}
terminations = []

moto = ThreadedMotoServer("127.0.0.1", 0, verbose=False)
moto.start()
MOTO_URL = f"http://127.0.0.1:{moto.get_host_and_port()[1]}/"
ec2 = boto3.client("ec2", "us-east-1", endpoint_url=MOTO_URL, aws_access_key_id="dummy", aws_secret_access_key="dummy")


def boot(instance):
    def attribute(name):
        found = ec2.describe_instance_attribute(InstanceId=instance, Attribute=name)
        return found[name[0].upper() + name[1:]]["Value"]

    with lock:
        script = base64.b64decode(attribute("userData"))
        # The script runs on the test host, so the pool must have replaced these defaults.
        assert b"shutdown -h" not in script and b"169.254." not in script
        path = os.path.join(os.environ["HOME"], instance)
        with open(path, "wb") as file:
            file.write(script)
        # Like cloud-init, this sets no HOME.
        processes[instance] = subprocess.Popen(["/bin/sh", path], stdout=sys.stderr, env={"PATH": os.environ["PATH"]})
    # The instance stays until it is terminated, as if its shutdown had failed.
    processes[instance].wait()


def hide_new_instances(body):
    root = ElementTree.fromstring(body)
    reservations = root.find("{*}reservationSet")
    for reservation in list(reservations):
        if time.monotonic() - created.get(reservation.findtext(".//{*}instanceId"), 0) < LISTING_DELAY:
            reservations.remove(reservation)
    return ElementTree.tostring(root)


class Handler(BaseHTTPRequestHandler):
    def reply(self, status, body):
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def is_signed(self, body):
        names = self.headers["Authorization"].split("SignedHeaders=")[1].split(",")[0].split(";")
        request = AWSRequest(
            "POST", f"http://{self.headers['Host']}{self.path}", {name: self.headers[name] for name in names}, body
        )
        request.context["timestamp"] = self.headers["X-Amz-Date"]
        signer = SigV4Auth(CREDENTIALS, "ec2", "us-east-1")
        signature = signer.signature(signer.string_to_sign(request, signer.canonical_request(request)), request)
        return self.headers["Authorization"].endswith(f"Signature={signature}") and "x-amz-security-token" in names

    def forward(self, body):
        return PoolManager().request("POST", MOTO_URL, body=body, headers=dict(self.headers))

    def run_instance(self, body):
        response = self.forward(body)
        instance = ElementTree.fromstring(response.data).findtext(".//{*}instanceId")
        created[instance] = time.monotonic()
        return response, instance

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        if not self.is_signed(body):
            return self.reply(401, AUTH_FAILURE)
        query = dict(parse_qsl(body.decode()))
        action = query["Action"]
        with lock:
            if action == "RunInstances":
                assert query["InstanceInitiatedShutdownBehavior"] == "terminate" and query["ClientToken"]
                response, instance = self.run_instance(body)
                threading.Thread(target=boot, args=[instance], daemon=True).start()
                if "duplicate" in faults:
                    self.run_instance(body)
            else:
                response = self.forward(body)
            if action == "TerminateInstances":
                terminations.append(query["InstanceId.1"])
                if process := processes.get(query["InstanceId.1"]):
                    process.terminate()
            is_lost = action == "RunInstances" or (action == "TerminateInstances" and len(terminations) == 1)
        if is_lost and "lose-responses" in faults:
            return None
        is_late = action == "DescribeInstances" and "list-late" in faults
        return self.reply(response.status, hide_new_instances(response.data) if is_late else response.data)

    def do_PUT(self):
        self.reply(200, b"metadata-token")

    def do_GET(self):
        """Lists instances for the test. Any other path is a worker asking for a spot notice."""
        if self.path != "/instances":
            return self.reply(404, b"")
        with lock:
            reservations = ec2.describe_instances()["Reservations"]
        instances = [
            {
                "state": instance["State"]["Name"],
                "lifecycle": instance.get("InstanceLifecycle"),
                "cluster": {tag["Key"]: tag["Value"] for tag in instance["Tags"]}["prism:cluster"],
            }
            for reservation in reservations
            for instance in reservation["Instances"]
        ]
        return self.reply(200, json.dumps(instances).encode())


# Another cluster has a pool of the same name.
tags = [
    {"Key": f"prism:{key}", "Value": value} for key, value in [("cluster", "another"), ("pool", "burst"), ("machine", "burst-1")]
]
ec2.run_instances(ImageId="ami-12345678", MinCount=1, MaxCount=1, TagSpecifications=[{"ResourceType": "instance", "Tags": tags}])
server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(f"127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
