//! `image-start`: compares `prismctl run` with `docker run`, each with its daemon, on an image from a loopback registry. Needs
//! root.

use std::time::Duration;

use anyhow::Result;
use serde_json::{Value, json};

use crate::Scale;
use crate::shell::{Shell, timed};
use crate::stats::{median, round};

const DOCKER: &str =
    "dockerd -H $DOCKER_HOST --data-root ~/docker --exec-root ~/exec --pidfile ~/pid";
/// Archives roughly the contents of a slim Python image.
const ARCHIVE_COMMAND: &str = "tar -ch --ignore-failed-read /bin/true $(ldd /bin/true | grep -o '/[^ ]*') /usr/lib/python3.* /usr/share/perl";

pub fn run(scale: Scale) -> Result<Value> {
    let mut shell = Shell::new()?;
    // Keep Docker's bridge and firewall rules in a private network namespace.
    shell.isolate_network()?;
    let address = std::net::TcpListener::bind("127.0.0.1:0")?.local_addr()?;
    let settings = json!({"version": 0.1, "http": {"addr": address}, "storage": {"filesystem": {"rootdirectory": shell.home().join("registry")}}});
    std::fs::write(shell.home().join("registry.yml"), settings.to_string())?;
    shell.daemon(
        "docker-registry serve registry.yml",
        &format!("curl -f {address}/v2/"),
    )?;
    shell.daemon(DOCKER, "docker info")?;
    shell.daemon(
        "prismd dev --data-dir data --api 127.0.0.1:0",
        "prismctl info",
    )?;
    let image = format!("{address}/bench");
    shell.time(&format!("{ARCHIVE_COMMAND} > files.tar; docker import files.tar {image}; docker push {image}; docker rmi {image}"))?;
    let mut sides = [shell.command("docker")?, shell.command("prismctl")?];
    sides[0].args(["run", "--rm", &image, "/bin/true"]);
    sides[1].args(["run", "--image", &image, "--", "/bin/true"]);
    let (mut cold, mut warm) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()]);
    let (mut docker_no_network, mut without_network) = (shell.command("docker")?, Vec::new());
    docker_no_network.args(["run", "--rm", "--network=none", &image, "/bin/true"]);
    for _ in 0..scale.pick(5, 1) {
        for (n, side) in sides.iter_mut().enumerate() {
            shell.time("sync")?;
            cold[n].push(timed(side)?);
            for _ in 0..scale.pick(10, 3) {
                warm[n].push(timed(side)?);
            }
        }
        without_network.push(timed(&mut docker_no_network)?);
        shell.time(&format!("docker rmi {image}; prismctl image rm {image}"))?;
    }
    let [cold, warm] =
        [cold, warm].map(|both| both.map(|times: Vec<Duration>| median(times).as_secs_f64() * 1e3));
    Ok(json!({
        "image_bytes": shell.home().join("files.tar").metadata()?.len(), "quick": scale.quick,
        "cold_docker_ms": round(cold[0]), "cold_prism_ms": round(cold[1]), "cold_ratio": round(cold[1] / cold[0]),
        "warm_docker_no_network_ms": round(median(without_network).as_secs_f64() * 1e3),
        "warm_docker_ms": round(warm[0]), "warm_prism_ms": round(warm[1]), "warm_speedup": round(warm[0] / warm[1]),
    }))
}
