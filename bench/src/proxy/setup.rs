//! Starts the same nginx three times: behind HAProxy, in a Prism stack and on Docker's bridge.

use anyhow::Result;
use prism_driver_kit::docker::DockerEngine;

use crate::shell::Shell;

const IMAGE: &str = "localhost/bench:1";
const IMAGE_PROGRAMS: &str = "/usr/sbin/nginx /usr/bin/wrk /bin/sleep";
const NGINX: &str = "/usr/sbin/nginx -e stderr -c nginx.conf";
/// Prism's proxy has its own session, and so its own share under the kernel's autogroup scheduling. The peers get the same.
const OWN_SESSION: &str = "setsid setpriv --pdeathsig TERM";
const FILES: [(&str, &str); 6] = [
    ("compose.yaml", include_str!("compose.yaml")),
    ("haproxy.cfg", include_str!("haproxy.cfg")),
    ("site/nginx.conf", include_str!("nginx.conf")),
    ("site/report.lua", include_str!("report.lua")),
    ("etc/passwd", "root:x:0:0::/:\n"),
    ("etc/group", "root:x:0:\n"),
];
const CREATE_CERTIFICATE: &str = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes \
    -subj /CN=tls.bench.test -addext subjectAltName=DNS:tls.bench.test -keyout tls.pem.key -out tls.pem";
const LINK_BACKEND: &str = "ip link add front type veth peer name back netns $(cat site/nginx.pid)
ip address add 10.99.0.1/24 dev front
ip link set front up
nsenter --net --target $(cat site/nginx.pid) sh -ec 'ip address add 10.99.0.2/24 dev back; ip link set back up'";

/// The reason why this host cannot run the benchmark, if there is one.
pub fn missing_requirement(shell: &Shell) -> Option<String> {
    let tools = "haproxy curl docker dockerd nsenter openssl setpriv setsid";
    for program in IMAGE_PROGRAMS.split(' ').chain(tools.split(' ')) {
        if shell.time(&format!("command -v {program}")).is_err() {
            return Some(format!("{program} is not installed"));
        }
    }
    shell
        .time("unshare --net ip link set lo up")
        .is_err()
        .then(|| "cannot create a network namespace; that needs root, unshare and ip".to_owned())
}

pub fn write_files(shell: &Shell) -> Result<()> {
    shell.time("mkdir site etc; head -c 4M /dev/urandom > site/bulk")?;
    shell.time(CREATE_CERTIFICATE)?;
    for (path, text) in FILES {
        std::fs::write(shell.home().join(path), text)?;
    }
    shell.write_image(IMAGE, IMAGE_PROGRAMS, "site etc")
}

pub fn start_haproxy(shell: &mut Shell) -> Result<()> {
    shell.daemon(
        &format!("{OWN_SESSION} unshare --net {NGINX} -p \"$HOME/site\""),
        "test -s site/nginx.pid",
    )?;
    shell.time(LINK_BACKEND)?;
    shell.daemon(
        &format!("{OWN_SESSION} haproxy -db -f haproxy.cfg"),
        "curl -fsS -m 1 http://127.0.0.1:9002/",
    )
}

pub fn start_prism(shell: &mut Shell) -> Result<()> {
    shell.daemon(
        "env PRISM_PRESSURE_THRESHOLD=0.97 PRISM_DOCKER_HOST=\"$DOCKER_HOST\" prismd dev --data-dir data --api 127.0.0.1:0 --http-listen 127.0.0.1:8002 --https-listen 127.0.0.1:8003",
        "grep -q 'prismd is ready' log",
    )?;
    shell.time("prismctl secret set cert < tls.pem; prismctl secret set key < tls.pem.key")?;
    shell.time(&format!(
        "prismctl image load image.tar --name {IMAGE}; timeout 90 prismctl stack up"
    ))?;
    for port in [8001, 8002] {
        shell.time(&format!("curl -fsS -m 5 --retry 4 --retry-all-errors -H 'Host: bench.test' http://127.0.0.1:{port}/"))?;
    }
    Ok(())
}

/// The engine writes no iptables rules, so the client finds `web` through a link instead of Docker's DNS.
pub fn start_docker(shell: &Shell) -> Result<DockerEngine> {
    let engine = DockerEngine::start();
    shell.time(&format!(
        "export DOCKER_HOST={}
        docker load --input image.tar
        docker run -d --name web {IMAGE} {NGINX} -p /site
        docker run -d --name client --link web {IMAGE} /bin/sleep 3600",
        engine.host()
    ))?;
    Ok(engine)
}
