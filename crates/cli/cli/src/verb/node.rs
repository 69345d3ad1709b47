//! `node`: inspect, label, cordon, drain and remove nodes.

use std::cell::RefCell;
use std::time::Duration;

use clap::Subcommand;
use prism_api::{
    DrainBody, DrainView, DriverView, LabelsBody, NodeReadings, NodeView, Op, RECENT_TROUBLE,
    VolumeDestination, routes,
};
use prism_types::{Fault, Reason, TimeMs};
use serde_json::Value;

use super::sandbox::node_storage::note_data_on_node;
use super::volume::progress::{finish_all, print_document};
use crate::exit::{CliResult, Exit, Failure};
use crate::impact::{DataLossArgs, ImpactReport};
use crate::listing::{ListArgs, WatchArgs, show};
use crate::output::{CliOutput, Column, Format, Table, human};
use crate::server::{Server, now, typed};
use crate::verb::workload::set_aside;
use crate::verb::workload::wait::{STALL_LIMIT, TimeLimit};

/// Poll interval while waiting for a node to drain.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Inspect, cordon, drain and remove nodes.
#[derive(Subcommand, Debug)]
#[command(after_help = "\
Examples:
  prismctl node ls
  prismctl node top --watch
  prismctl node cordon n2        # schedule no new work on n2
  prismctl node drain n2 --deadline 10m
                                 # wait until n2 is empty; reschedule tasks
                                 # that are still running after 10 minutes
  prismctl node label n2 zone=b old-
  prismctl node rm n2            # remove n2 once it is empty")]
pub enum NodeCommand {
    /// List the nodes
    Ls(ListArgs),
    /// Show the current resource usage of each node
    Top(WatchArgs),
    /// Show one node
    #[command(visible_alias = "get")]
    Info {
        /// Node name or ID
        node: String,
    },
    /// Move all work off a node, letting running tasks finish until a deadline
    #[command(after_help = "\
The node accepts no new work, and its queued tasks are rescheduled immediately.
At the deadline, sandboxes are stopped and running tasks are rescheduled without
using up a retry. The command waits until the node is empty. Ctrl-C stops the
wait but not the drain. Undo with: prismctl node uncordon NODE")]
    Drain {
        /// Node name or ID
        node: String,
        /// How long running work may continue; `none` for no limit, `0` to stop it now
        #[arg(
            long,
            default_value = "1h",
            default_value_if("move_volumes", "true", "none"),
            value_name = "DURATION"
        )]
        deadline: String,
        /// Also move volumes, VM disks and sandboxes' files; the deadline then defaults to `none`
        #[arg(long)]
        move_volumes: bool,
        /// Return without waiting for the node to drain
        #[arg(short, long)]
        detach: bool,
        #[command(flatten)]
        loss: DataLossArgs,
    },
    /// Restore a lost node's volumes on other nodes, losing writes since their latest backups
    Recover {
        /// Name or ID of the offline or removed node
        node: String,
        /// Restore on this node [default: any suitable node]
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        /// Return without waiting for the volumes
        #[arg(short, long)]
        detach: bool,
    },
    /// Stop scheduling new work on a node; running work continues
    Cordon {
        /// Node name or ID
        node: String,
    },
    /// Resume scheduling work on a node
    Uncordon {
        /// Node name or ID
        node: String,
    },
    /// Change a node's labels, overriding those in its own configuration
    Label {
        /// Node name or ID
        node: String,
        /// KEY=VALUE sets a label; KEY- removes it
        #[arg(required = true, value_name = "LABEL", value_delimiter = ',', value_parser = label)]
        labels: Vec<(String, Option<String>)>,
    },
    /// Remove an idle node; a node that joined the cluster is blocked from reconnecting
    Rm {
        /// Node name or ID
        node: String,
        /// Consent to losing the backups in a repository on the node.
        #[command(flatten)]
        loss: DataLossArgs,
    },
}

fn label(text: &str) -> Result<(String, Option<String>), &'static str> {
    match (text.split_once('='), text.strip_suffix('-')) {
        (Some((key, value)), _) => Ok((key.trim().to_owned(), Some(value.trim().to_owned()))),
        (None, Some(key)) => Ok((key.to_owned(), None)),
        (None, None) => Err("expected KEY=VALUE, or KEY- to remove a label"),
    }
}

impl NodeCommand {
    /// The node named, and whether the subcommand modifies state.
    pub fn about(&self) -> (Option<String>, bool) {
        match self {
            Self::Ls(_) | Self::Top(_) => (None, false),
            Self::Info { node } => (Some(node.clone()), false),
            Self::Drain { node, .. }
            | Self::Recover { node, .. }
            | Self::Cordon { node }
            | Self::Label { node, .. }
            | Self::Uncordon { node }
            | Self::Rm { node, .. } => (Some(node.clone()), true),
        }
    }
}

/// Runs a `node` subcommand.
pub async fn run(command: NodeCommand, server: &Server, out: &CliOutput) -> CliResult {
    match command {
        NodeCommand::Ls(list) => list_nodes(&list, server, out).await?,
        NodeCommand::Top(watch) => {
            show(server, out, routes::NodeList, 1_000_000, watch, top).await?;
        }
        NodeCommand::Info { node } => {
            let (node, response) = server.fetch(routes::NodeGet.at(node)).await?;
            out.doc(&response, || fields(&node, now()))?;
            if out.format == crate::output::Format::Table {
                note_recent_problems(&node, server, out).await;
            }
        }
        NodeCommand::Drain {
            node,
            deadline,
            detach,
            move_volumes,
            loss,
        } => drain(server, out, &node, deadline, move_volumes, detach, loss).await?,
        NodeCommand::Recover { node, to, detach } => recover(node, to, detach, server, out).await?,
        NodeCommand::Cordon { node } => {
            let response = server.request(routes::NodeCordon.at(&*node)).await?;
            print_changed(&response, out)?;
            out.note(&format!(
                "node {node} is cordoned; running work continues. Undo with: prismctl node uncordon {node}"
            ));
        }
        NodeCommand::Uncordon { node } => {
            let response = server.request(routes::NodeUncordon.at(&*node)).await?;
            print_changed(&response, out)?;
            out.note(&format!("node {node} accepts new work"));
        }
        NodeCommand::Label { node, labels } => {
            let mut body = LabelsBody {
                set: None,
                remove: None,
            };
            for (key, value) in labels {
                match value {
                    Some(value) => drop(body.set.get_or_insert_default().insert(key, value)),
                    None => body.remove.get_or_insert_default().push(key),
                }
            }
            let response = server
                .request(routes::NodeLabel.at(&*node).json(&body))
                .await?;
            print_changed(&response, out)?;
            out.note(&format!("updated the labels of node {node}"));
        }
        NodeCommand::Rm { node, loss } => remove(&node, loss, server, out).await?,
    }
    Ok(Exit::Ok)
}

async fn recover(
    node: String,
    to: Option<String>,
    detach: bool,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let request = routes::NodeRecover.at(node).json(&VolumeDestination { to });
    let mut response = server.request(request).await?;
    let result = finish_all(&mut response, detach, server, out).await;
    result.and(print_document(&response, out))
}

async fn remove(
    node: &str,
    loss: DataLossArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let impact = ImpactReport::of(Op::NodeRemove, node, server).await?;
    if !impact.is_known() {
        note_data_on_node(node, server, out).await;
    }
    let request = loss.add_to(routes::NodeRemove.at(node), server).await;
    server.request(request).await?;
    impact.print(out);
    out.note(&format!("removed node {node}"));
    Ok(())
}

/// Driver errors follow the table, because a narrow terminal drops the `drivers` column.
async fn list_nodes(list: &ListArgs, server: &Server, out: &CliOutput) -> Result<(), Failure> {
    let request = list.apply_filters(routes::NodeList);
    let errors = RefCell::new(Vec::<String>::new());
    show(server, out, request, list.limit, list.watch, |nodes| {
        if !list.watch.watch {
            errors
                .borrow_mut()
                .extend(nodes.iter().flat_map(driver_errors));
        }
        listing(&nodes)
    })
    .await?;
    for error in errors.take() {
        out.note(&error);
    }
    Ok(())
}

fn driver_errors(node: &NodeView) -> Vec<String> {
    let drivers = node.drivers.iter().flatten();
    drivers
        .filter(|driver| driver.error.is_some())
        .map(|driver| format!("node {}: {}", node.name, driver_details(driver)))
        .collect()
}

fn driver_summary(driver: &DriverView) -> String {
    match driver.available {
        true if driver.emulated => format!("{} (emulated)", driver.kind),
        true => driver.kind.clone(),
        false => format!("{} (unavailable)", driver.kind),
    }
}

fn driver_details(driver: &DriverView) -> String {
    let mut text = driver_summary(driver);
    if let Some(version) = &driver.version {
        text += &format!(", version {version}");
    }
    if !driver.monitors.is_empty() {
        text += &format!(", on {}", driver.monitors.join(" or "));
    }
    if driver.privileged {
        text += ", allows privileged mode";
    }
    if let Some(error) = &driver.error {
        text += &format!(": {error}");
    }
    text
}

/// Starts a drain and reports progress until the node is empty.
async fn drain(
    server: &Server,
    out: &CliOutput,
    node: &str,
    deadline: String,
    move_volumes: bool,
    detach: bool,
    loss: DataLossArgs,
) -> Result<(), Failure> {
    let body = DrainBody {
        deadline: Some(deadline),
    };
    let request = if move_volumes {
        let request = routes::NodeMoveVolumes.at(node).json(&body);
        let mut moves = server.request(loss.add_to(request, server).await).await?;
        let moved = finish_all(&mut moves, detach, server, out).await;
        moved.map_err(|why| why.append("`prismctl node ls` shows whether it is still draining"))?;
        routes::NodeGet.at(node).untyped()
    } else {
        let request = routes::NodeDrain.at(node).json(&body).untyped();
        loss.add_to(request, server).await
    };
    let impact = ImpactReport::of(Op::NodeDrain, node, server).await?;
    let impact = impact.without_deleted_files();
    let mut response = server.request(request).await?;
    if move_volumes && detach {
        impact.print_kind("repository", out);
    } else {
        impact.print(out);
    }
    let (mut last_progress, mut search_limit) = (String::new(), TimeLimit::start(None));
    loop {
        let n: NodeView = typed(&response)?;
        let Some(drain) = n.drain else {
            let why = format!("the drain was cancelled because node {node} was uncordoned");
            return Err(Failure::failed(Fault::Output, why).with_reason(Reason::WrongState, ""));
        };
        let is_done = drain.phase == "done";
        if is_done && (detach || set_aside::is_searched(drain.set_aside.as_deref(), |_| true)?) {
            print_changed(&response, out)?;
            let advice = match impact.has_unavailable_data() {
                true => "it still holds the data listed above;",
                false => "remove it, or",
            };
            out.note(&format!(
                "node {node} is drained and accepts no new work; {advice} undo with: prismctl node uncordon {node}"
            ));
            if !impact.is_known() {
                note_data_on_node(&n.name, server, out).await;
            }
            return Ok(());
        }
        if detach {
            print_changed(&response, out)?;
            out.note(&format!(
                "node {node} is draining; check progress with: prismctl node info {node}"
            ));
            return Ok(());
        }
        let progress = drain_progress(&n.name, &drain, now());
        if progress != last_progress {
            out.note(&progress);
            last_progress = progress;
        }
        // Work may take any time to finish, but a search that keeps failing must not block forever.
        if !is_done {
            search_limit.renew();
        }
        let pause = tokio::time::sleep(DRAIN_POLL_INTERVAL);
        search_limit.run(STALL_LIMIT, &last_progress, pause).await?;
        response = server.request(routes::NodeGet.at(node)).await?;
    }
}

fn drain_progress(name: &str, drain: &DrainView, now: TimeMs) -> String {
    let instances = drain.instances.map_or(String::new(), |count| {
        format!(", {count} workload instances")
    });
    let remaining = format!(
        "node {name}: {} tasks{instances} and {} sandboxes are left",
        drain.tasks, drain.sandboxes
    );
    match (&*drain.phase, drain.deadline) {
        ("done", _) => {
            format!("node {name} is empty, but has not searched its old replicas for databases yet")
        }
        ("stopping", _) => format!("{remaining}, and are being stopped"),
        (_, Some(at)) => {
            let left = human::duration(at.since(now));
            format!("{remaining}; the deadline is in {left}")
        }
        (_, None) => format!("{remaining}; waiting for them to finish"),
    }
}

fn state(n: &NodeView) -> String {
    let flag = match (&n.drain, n.cordoned) {
        (Some(drain), _) if drain.phase == "done" => "DRAINED",
        (Some(_), _) => "DRAINING",
        (None, true) => "CORDONED",
        (None, false) if n.failing.is_some() => "FAILING",
        (None, false) => return n.state.as_str().to_owned(),
    };
    match n.state.as_str() {
        "HEALTHY" => flag.to_owned(),
        state => format!("{state},{flag}"),
    }
}

fn listing(nodes: &[NodeView]) -> Table {
    let mut t = Table::new([
        ("name", Column::Cut),
        ("state", Column::Whole),
        ("cpu", Column::Right),
        ("memory", Column::Right),
        ("running", Column::Right),
        ("last seen", Column::Right),
        ("id", Column::Extra),
        ("system", Column::Extra),
        ("drivers", Column::Extra),
        ("pool", Column::IfUsed),
        ("gpu", Column::IfUsed),
        ("gpu model", Column::IfUsed),
    ]);
    let now = now();
    for n in nodes {
        let drivers: Vec<_> = n.drivers.iter().flatten().map(driver_summary).collect();
        t.row([
            n.name.clone(),
            state(n),
            format!("{}/{}", n.allocated.cpu, n.capacity.cpu),
            format!(
                "{}/{}",
                human::size(n.allocated.memory.0),
                human::size(n.capacity.memory.0)
            ),
            n.readings
                .as_ref()
                .map_or(String::new(), |r| (r.running + r.sandboxes).to_string()),
            n.last_heartbeat
                .map_or("never".into(), |at| human::age(at, now)),
            n.id.to_string(),
            n.facts.as_ref().map_or(String::new(), |f| f.os.clone()),
            drivers.join(", "),
            n.pool.as_ref().map(ToString::to_string).unwrap_or_default(),
            match n.capacity.gpu.is_none() {
                true => String::new(),
                false => format!("{}/{}", n.allocated.gpu, n.capacity.gpu),
            },
            n.gpu_summary(),
        ]);
    }
    t
}

fn top(items: Vec<NodeView>) -> Table {
    let mut t = Table::new([
        ("name", Column::Cut),
        ("state", Column::Whole),
        ("cpu", Column::Right),
        ("load", Column::ExtraRight),
        ("memory", Column::Right),
        ("disk", Column::Right),
        ("running", Column::Right),
        ("waiting", Column::ExtraRight),
        ("boxes", Column::Right),
        ("rtt", Column::ExtraRight),
        ("pressure", Column::ExtraRight),
    ]);
    for n in items {
        let r = n.readings.as_ref();
        t.row([
            n.name.clone(),
            state(&n),
            r.and_then(|r| r.cpu).map_or(String::new(), human::percent),
            r.and_then(|r| r.load)
                .map_or(String::new(), |l| format!("{:.2}", l[0])),
            r.map_or(String::new(), |r| usage(r.memory_used, r.memory_total)),
            r.map_or(String::new(), |r| usage(r.disk_used, r.disk_total)),
            count(r, |r| r.running),
            count(r, |r| r.waiting),
            count(r, |r| r.sandboxes),
            n.rtt_ms.map_or(String::new(), rtt),
            r.map_or(String::new(), |r| {
                if r.pressure { "yes" } else { "no" }.to_owned()
            }),
        ]);
    }
    t
}

/// Formats a round-trip time, such as `0.3 ms`.
fn rtt(ms: f64) -> String {
    format!("{ms:.1} ms")
}

fn count(r: Option<&NodeReadings>, f: impl Fn(&NodeReadings) -> u32) -> String {
    r.map_or(String::new(), |r| f(r).to_string())
}

/// Formats usage such as `3.1 GiB (13%)`. Empty if the node does not report it.
fn usage(used: Option<u64>, total: Option<u64>) -> String {
    match (used, total) {
        (Some(used), Some(total)) if total > 0 => {
            format!(
                "{} ({})",
                human::size(used),
                human::percent(used as f64 / total as f64)
            )
        }
        (Some(used), _) => human::size(used),
        (None, _) => String::new(),
    }
}

/// Prints the changed node in machine-readable formats. For tables, the caller prints a note instead.
fn print_changed(response: &Value, out: &CliOutput) -> Result<(), Failure> {
    match out.format {
        Format::Table => Ok(()),
        _ => print_node(response, out),
    }
}

fn print_node(response: &Value, out: &CliOutput) -> Result<(), Failure> {
    let n: NodeView = typed(response)?;
    out.doc(response, || fields(&n, now()))
}

fn add_gpus(t: &mut Table, n: &NodeView) {
    if !n.capacity.gpu.is_none() {
        let (used, all) = (n.allocated.gpu, n.capacity.gpu);
        t.row(["gpu", &format!("{used} allocated of {all}")]);
    }
    if n.gpus.is_some() {
        t.row(["gpu model", &n.gpu_summary()]);
    }
}

fn fields(n: &NodeView, now: TimeMs) -> Table {
    let mut t = Table::fields();
    let labels: Vec<String> = n.labels.iter().map(|(k, v)| format!("{k}={v}")).collect();
    t.row(["name", &n.name]);
    t.row(["id", &n.id.to_string()]);
    t.row(["state", &state(n)]);
    if let Some(pool) = &n.pool {
        t.row(["pool", pool.as_str()]);
    }
    if let Some(drain) = n.drain.as_ref().filter(|d| d.phase != "done") {
        t.row(["drain", &drain_progress(&n.name, drain, now)]);
    }
    t.row(["labels", &labels.join(", ")]);
    t.row([
        "cpu",
        &format!("{} allocated of {}", n.allocated.cpu, n.capacity.cpu),
    ]);
    for (name, used, all) in [
        ("memory", n.allocated.memory.0, n.capacity.memory.0),
        ("disk", n.allocated.disk.0, n.capacity.disk.0),
    ] {
        t.row([
            name,
            &format!("{} allocated of {}", human::size(used), human::size(all)),
        ]);
    }
    add_gpus(&mut t, n);
    let heartbeat = n.last_heartbeat.map_or("never".to_owned(), |at| {
        match human::age(at, now).as_str() {
            "now" => "just now".to_owned(),
            age => format!("{age} ago"),
        }
    });
    t.row(["heartbeat", &heartbeat]);
    add_task_record(&mut t, n);
    if let Some(ms) = n.rtt_ms {
        t.row(["round trip", &rtt(ms)]);
    }
    if let Some(f) = &n.facts {
        t.row(["host", &f.hostname]);
        t.row([
            "system",
            &format!("{}, kernel {}, {}", f.os, f.kernel, f.arch),
        ]);
        t.row(["CPUs", &f.cpus.to_string()]);
        t.row(["version", &f.version]);
        for (i, line) in f.sandbox.iter().enumerate() {
            t.row([if i == 0 { "sandbox" } else { "" }, line]);
        }
    }
    for driver in n.drivers.iter().flatten() {
        t.row(["driver", &driver_details(driver)]);
    }
    for pool in n.storage_pools.iter().flatten() {
        let (free, total) = (human::size(pool.free_bytes), human::size(pool.total_bytes));
        t.row([
            "storage pool",
            &format!("{}: {free} free of {total}", pool.name),
        ]);
    }
    if let Some(readings) = &n.readings {
        add_readings(&mut t, readings);
    }
    t
}

fn add_task_record(t: &mut Table, n: &NodeView) {
    if let Some((handled, score)) = n.tasks_handled.zip(n.reliability) {
        t.row([
            "tasks handled",
            &format!("{handled} under the current leader"),
        ]);
        t.row(["reliability", &format!("{score:.2}")]);
    }
}

fn add_readings(t: &mut Table, r: &NodeReadings) {
    let load = r.load.map_or("not available".into(), |l| {
        format!("{:.2} {:.2} {:.2}", l[0], l[1], l[2])
    });
    t.row([
        "cpu in use",
        &r.cpu.map_or("not available".into(), human::percent),
    ]);
    t.row(["load", &load]);
    t.row(["memory in use", &usage(r.memory_used, r.memory_total)]);
    t.row(["disk in use", &usage(r.disk_used, r.disk_total)]);
    t.row([
        "tasks",
        &format!("{} running, {} waiting", r.running, r.waiting),
    ]);
    t.row(["sandboxes", &r.sandboxes.to_string()]);
    t.row([
        "pressure",
        if r.pressure {
            "yes: accepts no new work"
        } else {
            "no"
        },
    ]);
}

/// Prints a node's problems of the last hour, which its state does not show.
async fn note_recent_problems(node: &NodeView, server: &Server, out: &CliOutput) -> Option<()> {
    let view = server.explain(&node.id.to_string()).await.ok()?;
    for part in view.details[RECENT_TROUBLE].as_array()? {
        out.note(part.as_str()?);
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unavailable_driver_is_shown_with_its_error() {
        let driver = DriverView {
            kind: "docker".to_owned(),
            available: false,
            version: None,
            error: Some("connection refused".to_owned()),
            privileged: false,
            emulated: false,
            monitors: Vec::new(),
        };
        assert_eq!(
            driver_details(&driver),
            "docker (unavailable): connection refused"
        );
    }

    #[test]
    fn drain_progress_mentions_workload_instances_only_if_there_are_some() {
        for (instances, expected) in [
            (None, "3 tasks and 0 sandboxes"),
            (Some(2), "3 tasks, 2 workload instances and 0 sandboxes"),
        ] {
            let drain = DrainView {
                phase: "waiting".to_owned(),
                since: TimeMs(0),
                deadline: None,
                tasks: 3,
                sandboxes: 0,
                instances,
                set_aside: None,
            };
            assert!(drain_progress("n1", &drain, TimeMs(0)).contains(expected));
        }
    }

    #[test]
    fn a_finished_drain_waits_only_for_the_search() {
        let drain = DrainView {
            phase: "done".to_owned(),
            ..<DrainView as prism_api::Described>::sample()
        };
        assert!(drain_progress("n1", &drain, TimeMs(0)).contains("has not searched"));
    }
}
