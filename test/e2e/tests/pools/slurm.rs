//! The `slurm` provider, with a private Slurm installation.

use std::process::Command;

use prism_e2e::{Running, Server, TIMEOUT, until};
use prism_test_kit::{every_test, long};
use serde_json::json;

use super::{
    MAX, apply, directories_are_deleted, finishes_and_shrinks, machine_cpus, machines, offline,
    pause_message, pool, pool_spec, submit, submit_large_job,
};

every_test!(needs(slurm));

struct SlurmSite {
    server: Server,
    _daemons: Running,
}

impl SlurmSite {
    fn start(partition: &str) -> Self {
        let how = ["--bootstrap", "--serf=127.0.0.1:0", "--allow-plain"];
        let mut server = Server::with_args(&how);
        let mut command = slurm_command(&server, "sh");
        command.args(["-euc", include_str!("slurm.sh")]);
        command.env("CPUS", (MAX * machine_cpus()).to_string());
        let daemons = server.place.launch(command);
        let config = server.place.work().join("slurm.conf");
        until("Slurm to start", || {
            daemons.stdout().contains("started").then_some(())
        });
        let environment = [("SLURM_CONF", config.to_str().expect("UTF-8"))];
        server.try_start(&[], &environment).expect("a server");
        let settings = json!({"partition": partition});
        apply(&server, &pool_spec(&server, "slurm", settings));
        Self {
            server,
            _daemons: daemons,
        }
    }

    fn run(&self, program: &str, args: &[&str]) -> String {
        let mut command = slurm_command(&self.server, program);
        command.args(args);
        let output = self.server.place.launch(command).wait(TIMEOUT);
        output.expect(0).stdout
    }
}

fn slurm_command(server: &Server, program: &str) -> Command {
    let work = server.place.work();
    let mut command = Command::new(program);
    command.env("SLURM_CONF", work.join("slurm.conf"));
    command.current_dir(work);
    command
}

#[test]
fn a_large_job_grows_the_pool_which_then_shrinks_to_zero() {
    let name = "slurm::a_large_job_grows_the_pool_which_then_shrinks_to_zero";
    offline(name, || {
        let site = SlurmSite::start("main");
        // An unrelated job of the same account.
        site.run("sbatch", &["--hold", "--job-name=other", "--wrap=true"]);
        finishes_and_shrinks(&site.server, &submit_large_job(&site.server));
        assert_eq!(site.run("squeue", &["-h", "--format=%j"]), "other\n");
    });
}

#[test]
#[long]
fn scancel_moves_a_task_without_using_a_retry() {
    offline("slurm::scancel_moves_a_task_without_using_a_retry", || {
        let site = SlurmSite::start("main");
        let server = &site.server;
        let script = "echo attempt $PRISM_TASK_ATTEMPT; touch out.txt; [ $PRISM_TASK_ATTEMPT != 1 ] || sleep 600";
        let job = submit(server, 1, script);
        until("the first attempt", || {
            let logs = server.ctl(&["job", "logs", &job]);
            logs.stdout.contains("attempt 1").then_some(())
        });
        let first = machines(server)[0]["provider_id"].clone();
        site.run("scancel", &[first.as_str().unwrap()]);
        let view = server.finished(&job);
        assert_eq!(view["status"], "COMPLETED", "{view}");
        until("an empty pool", || {
            machines(server).is_empty().then_some(())
        });
        let logs = server.ctl(&["job", "logs", &job, "--attempt", "1"]);
        assert!(logs.expect(0).stdout.contains("attempt 1"));
        directories_are_deleted(server);
        let left = server.place.processes();
        assert!(!left.iter().any(|p| p.contains("sleep 600")), "{left:?}");
    });
}

#[test]
#[long]
fn an_unknown_partition_pauses_the_pool() {
    offline("slurm::an_unknown_partition_pauses_the_pool", || {
        let site = SlurmSite::start("missing");
        submit_large_job(&site.server);
        let message = pause_message(&site.server);
        assert!(message.contains("invalid partition"), "{message}");
    });
}

#[test]
#[long]
fn a_drained_partition_only_delays_the_pool() {
    offline("slurm::a_drained_partition_only_delays_the_pool", || {
        let site = SlurmSite::start("main");
        site.run("scontrol", &["update", "PartitionName=main", "State=DRAIN"]);
        let job = submit(&site.server, 1, "touch out.txt");
        // Three refusals would pause the pool. Each error names another machine.
        let mut errors = std::collections::BTreeSet::new();
        until("three attempts", || {
            errors.extend(pool(&site.server)["error"].as_str().map(str::to_owned));
            (errors.len() >= 3).then_some(())
        });
        site.run("scontrol", &["update", "PartitionName=main", "State=UP"]);
        assert_eq!(site.server.finished(&job)["status"], "COMPLETED");
    });
}

#[test]
#[long]
fn memory_can_be_requested_per_cpu() {
    offline("slurm::memory_can_be_requested_per_cpu", || {
        let site = SlurmSite::start("main");
        let option = format!("--mem-per-cpu={}M", 1024_usize.div_ceil(machine_cpus()));
        apply(
            &site.server,
            &pool_spec(&site.server, "slurm", json!({"args": [option]})),
        );
        finishes_and_shrinks(&site.server, &submit_large_job(&site.server));
    });
}
