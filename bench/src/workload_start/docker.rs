//! Times `docker run -d` on a private engine. The engine writes no iptables rules.

use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use prism_driver_kit::docker::DockerEngine;

use super::IMAGE;
use crate::shell::{Shell, timed};
use crate::workloads::COMMAND;

/// An engine that has the image.
pub struct DockerPeer<'a> {
    pub version: String,
    engine: DockerEngine,
    shell: &'a Shell,
}

impl<'a> DockerPeer<'a> {
    /// Checks that the engine's programs are installed.
    pub fn find(shell: &Shell) -> Result<(), String> {
        for program in ["docker", "dockerd", "nsenter"] {
            shell
                .time(&format!("command -v {program}"))
                .map_err(|_| format!("{program} is not installed"))?;
        }
        Ok(())
    }

    pub fn start(shell: &'a Shell) -> Result<Self> {
        let engine = DockerEngine::start();
        let version = engine.docker(&["version", "--format={{.Server.Version}}"]);
        let peer = Self {
            version,
            engine,
            shell,
        };
        timed(peer.cli()?.args(["load", "--input", "image.tar"]))?;
        Ok(peer)
    }

    pub fn time_start(&self, name: &str, network: &str) -> Result<Duration> {
        let run = ["run", "-d", "--name", name, "--network", network, IMAGE];
        let took = timed(self.cli()?.args(run).args(COMMAND))?;
        let status = self
            .engine
            .docker(&["inspect", "--format={{.State.Status}}", name]);
        self.engine.docker(&["rm", "-f", name]);
        ensure!(status == "running", "container {name} is {status}");
        Ok(took)
    }

    /// Unlike [`DockerEngine::cli`], this adds no `nsenter` to the measured time.
    fn cli(&self) -> Result<Command> {
        let mut command = self.shell.command("docker")?;
        command.env("DOCKER_HOST", self.engine.host());
        Ok(command)
    }
}
