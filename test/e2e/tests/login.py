"""The scenarios of login.rs, with a mock provider whose authorization code is the nonce."""

import base64
import hmac
import json
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from urllib.parse import parse_qsl
from urllib.request import ProxyHandler, Request, build_opener


def ctl(command, succeeds=True):
    done = subprocess.run(["prismctl", *command.split()], capture_output=True, text=True, timeout=60)
    assert (done.returncode == 0) == succeeds, done
    return done


ADMIN = json.loads(ctl("context ls -o json").stdout)[0]
CALLBACK = ADMIN["api"] + "/ui/login/callback"


def post(path, body, token=""):
    headers = {"authorization": f"Bearer {token}", "content-type": "application/json"}
    request = Request(f"{ADMIN['api']}/api/v1/{path}", json.dumps(body).encode(), headers)
    return json.loads(build_opener(ProxyHandler({})).open(request, timeout=60).read() or "null")


def log_in(approver, *flags):
    login = subprocess.Popen(["prismctl", "login", "laptop", *flags], stderr=subprocess.PIPE, text=True)
    try:
        code = next(line for line in login.stderr if "the code" in line).split()[-1]
        post(f"device-logins/{code}/approve", {}, approver)
        assert login.wait(60) == 0, login.stderr.read()
    finally:
        login.kill()
    return json.loads(ctl("whoami -o json").stdout)


def encode(data):
    return base64.urlsafe_b64encode(data).rstrip(b"=")


class MockProvider(BaseHTTPRequestHandler):
    def reply(self, **fields):
        body = json.dumps(fields).encode()
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.send_header("content-type", "application/json")
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        self.reply(
            **dict.fromkeys(["issuer", "authorization_endpoint", "token_endpoint", "jwks_uri"], self.server.url),
            response_types_supported=["code"],
            subject_types_supported=["public"],
            id_token_signing_alg_values_supported=["HS256"],
            keys=[],
        )

    def do_POST(self):
        form = dict(parse_qsl(self.rfile.read(int(self.headers["content-length"])).decode()))
        claims = dict(iss=self.server.url, aud="prism", sub="ada", iat=1, exp=2**32, nonce=form["code"], groups="lab")
        signed = b".".join(encode(json.dumps(part).encode()) for part in [{"alg": "HS256"}, claims])
        id_token = signed + b"." + encode(hmac.digest(b"s" * 32, signed, "sha256"))
        self.reply(token_type="Bearer", access_token="access", id_token=id_token.decode())


def token_login():
    # Neither command may destroy the administrator's own token.
    ctl("login", succeeds=False)
    ctl("logout", succeeds=False)
    caller = log_in(ctl("token create eyes --role viewer").stdout.strip())
    assert (caller["name"], caller["role"]) == ("eyes", "viewer"), caller
    ctl("logout")
    for command in ["whoami", "run -- true"]:
        error = ctl(command, succeeds=False).stderr
        assert "not logged in" in error, error
    tokens = json.loads(ctl(f"--context {ADMIN['name']} token ls -o json").stdout)
    assert caller["token"] not in str(tokens), tokens


def password_in_url():
    approver = ctl("token create eyes --role viewer").stdout.strip()
    for _ in range(2):
        log_in(approver, "--api", ADMIN["api"].replace("://", "://ada:hunter2@"))
    assert "hunter2" not in ctl("context ls -o json").stdout


def start_provider():
    """Serves HTTPS with the CA in root.pem, and returns the `oidc set` command without --ca."""
    issue = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    leaf = "-CA root.pem -CAkey root.key -addext subjectAltName=IP:127.0.0.1 -addext basicConstraints=CA:FALSE"
    for name, flags in [("root", ""), ("web", leaf)]:
        subprocess.run(f"{issue} -subj /CN={name} -keyout {name}.key -out {name}.pem {flags}".split(), check=True)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("web.pem", "web.key")
    provider = HTTPServer(("127.0.0.1", 0), MockProvider)
    provider.socket = tls.wrap_socket(provider.socket, server_side=True)
    provider.url = f"https://127.0.0.1:{provider.server_port}"
    threading.Thread(target=provider.serve_forever, daemon=True).start()
    Path("secret").write_text("s" * 32 + "\n")
    return f"oidc set --issuer {provider.url} --client-id prism --secret-file secret --redirect-uri {CALLBACK}"


def private_ca():
    configure = start_provider()
    ctl(configure, succeeds=False)
    ctl(f"{configure} --ca root.pem")


def user_login():
    ctl(f"{start_provider()} --ca root.pem")
    ctl("oidc map lab --role submitter --namespaces default")
    callback = {"redirect_uri": CALLBACK}
    redirect = post("oidc/start", callback)
    query = dict(parse_qsl(redirect["url"].split("?")[1]))
    callback.update(secret=redirect["secret"], state=query["state"], code=query["nonce"])
    assert log_in(post("oidc/finish", callback)["token"])["name"] == "ada"
    # This provider issues no refresh token, so nothing can outlive the login.
    assert "refresh token" in ctl("token create ci", succeeds=False).stderr
    ci = ctl("token create ci --expires-in 1h").stdout.strip()
    assert "ada/ci" in ctl("token ls").stdout
    ctl(f"token revoke {ci}")
    Path("job.yaml").write_text('job: nightly\ncommand: [date]\nschedule: {cron: "@yearly"}\n')
    ctl("job submit job.yaml")
    assert "ada" in ctl(f"--context {ADMIN['name']} user ls").stdout
    for flag in ["", "--pause"]:
        assert "nightly" in ctl(f"--context {ADMIN['name']} user revoke ada {flag}").stderr
    ctl("whoami", succeeds=False)
