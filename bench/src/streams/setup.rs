//! Starts Prism and OpenSSH in a new network namespace, each with its remote end behind a relay.

use std::time::Duration;

use anyhow::Result;

use super::relay;
use crate::procs;
use crate::shell::Shell;

/// One port for each sandbox, because a sandbox allows only 256 streams.
const PRISM_PORTS: &[u16] = &[9001, 9002, 9003, 9004, 9005];

/// One side of the comparison.
pub struct Tool {
    pub upload: &'static str,
    pub download: &'static str,
    /// Deletes the uploaded file.
    pub clean: &'static str,
    /// Local ports that lead to `source.py`.
    pub ports: &'static [u16],
    /// The processes that carry streams, by role.
    pub processes: Vec<(&'static str, Vec<u32>)>,
}

pub struct Testbed {
    pub shell: Shell,
    round_trip: Duration,
}

impl Testbed {
    pub fn new(round_trip: Duration, file_mib: u64) -> Result<Self> {
        let mut shell = Shell::new()?;
        shell.isolate_network()?;
        std::fs::write(shell.home().join("source.py"), include_str!("source.py"))?;
        shell.time(&format!("head -c {file_mib}M /dev/urandom > sent"))?;
        Ok(Self { shell, round_trip })
    }

    pub fn start_openssh(&mut self) -> Result<Tool> {
        let shell = &mut self.shell;
        relay::start(2201, 2200, self.round_trip)?;
        shell.time(include_str!("ssh.sh"))?;
        shell.daemon("python3 source.py", "test -e listening")?;
        shell.daemon(
            "unshare --mount sh -ec 'mount -t tmpfs none /run; mkdir -m 755 /run/sshd; exec /usr/sbin/sshd -De -f $PWD/sshd_config'",
            "test -e sshd.pid",
        )?;
        let server = shell.last_pid()?;
        shell.daemon(
            "ssh -F ssh_config -MN -L 9010:127.0.0.1:9000 remote",
            &is_listening(9010),
        )?;
        Ok(Tool {
            upload: "scp -F ssh_config sent remote:$PWD/copy",
            download: "scp -F ssh_config remote:$PWD/copy received",
            clean: "rm -f copy",
            ports: &[9010],
            processes: vec![
                ("server", procs::with_descendants(|pid| pid == server)),
                ("client", vec![shell.last_pid()?]),
            ],
        })
    }

    pub fn start_prism(&mut self) -> Result<Tool> {
        let shell = &mut self.shell;
        relay::start(7001, 7000, self.round_trip)?;
        shell.daemon(
            "prismd --bootstrap --name=server --data-dir=$PWD/server --api=127.0.0.1:0 --serf=127.0.0.1:7000 --advertise=127.0.0.1:7001",
            "grep -q 'prismd is ready' log && prismctl node cordon server",
        )?;
        let server = shell.last_pid()?;
        shell.time("prismctl server join-token > token")?;
        shell.daemon(
            "prismd --role=worker --name=worker --data-dir=$PWD/worker --join=127.0.0.1:7001 --token-file=token --pressure-threshold=1",
            "prismctl node ls | grep -q '^worker .*HEALTHY'",
        )?;
        let mut worker = vec![shell.last_pid()?];
        let mut clients = Vec::new();
        for port in PRISM_PORTS {
            shell.time(&format!(
                "prismctl sandbox create --name box{port} --memory 512Mi
                prismctl sandbox cp source.py box{port}:source.py
                prismctl sandbox exec box{port} -- sh -c 'python3 source.py > /dev/null 2>&1 &'"
            ))?;
            shell.daemon(
                &format!("prismctl sandbox forward box{port} {port}:9000"),
                &format!(
                    "prismctl sandbox exec box{port} -- test -e listening && {}",
                    is_listening(*port)
                ),
            )?;
            clients.push(shell.last_pid()?);
        }
        worker.extend(procs::of_node(&shell.home().join("worker")));
        Ok(Tool {
            upload: "prismctl sandbox cp sent box9001:copy",
            download: "prismctl sandbox cp box9001:copy received",
            clean: "prismctl sandbox exec box9001 -- rm -f copy",
            ports: PRISM_PORTS,
            processes: vec![
                ("server", vec![server]),
                ("worker", worker),
                ("client", clients),
            ],
        })
    }
}

fn is_listening(port: u16) -> String {
    format!("ss -Hltn sport = :{port} | grep -q .")
}

impl Drop for Testbed {
    fn drop(&mut self) {
        self.shell.stop_daemons();
        // Sandboxes outlive their daemon. This fails if the node never started.
        for node in ["worker", "server"] {
            let _ = self.shell.time(&format!("prismd end --data-dir={node}"));
        }
    }
}
