//! `job logs --all` and `--out`: what every task printed, in the order of their numbers, as `parallel -k` has it.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::File;
use std::io::Write;
use std::path::Path;

use prism_api::{NodeView, Op};
use prism_client::{Ask, ByteStream, ClientError, LogsQuery};
use prism_types::{NodeState, Reason};
use tokio::task::JoinHandle;

use super::{Copied, LogsArgs, one};
use crate::exit::{Done, Exit, Failure};
use crate::listing::pages;
use crate::output::{Out, human};
use crate::server::{Server, typed};

/// Outputs that are asked for while an earlier one is written. Their bytes stay where they are until it is their turn.
const AHEAD: usize = 16;

type Opened = JoinHandle<Result<ByteStream, ClientError>>;

/// Writes them.
///
/// # Errors
/// What the server says, or when the output cannot be written.
pub async fn run(args: &LogsArgs, server: &Server, out: &Out) -> Done {
    let job = server.client().jobs().get(&args.job).await?;
    // The name may mean another one before all is read.
    let id = job.id.to_string();
    let total = u32::try_from(job.counts.total).unwrap_or(u32::MAX);
    if let Some(folder) = &args.out {
        std::fs::create_dir_all(folder).map_err(|e| cannot_write(folder, &e))?;
    }
    let mut waiting: VecDeque<Option<Opened>> = VecDeque::new();
    // Without it each of those is waited for, and left out then.
    let away = away(server, &id).await.unwrap_or_default();
    let mut asked = 0;
    let (mut missing, mut partial) = (0, false);
    for task in 0..total {
        // Whoever is followed waits for its reader, so only the one that is read is.
        while !args.follow && asked < total && waiting.len() < AHEAD {
            let (client, id, query) = (server.client().clone(), id.clone(), args.query(asked));
            let open = async move { client.jobs().logs(&id, &query).await };
            waiting.push_back((!away.contains_key(&asked)).then(|| tokio::spawn(open)));
            asked += 1;
        }
        let ahead = Cell::new(waiting.pop_front().flatten());
        if let Some(node) = away.get(&task) {
            left_out(
                &mut missing,
                format!("task {task} ran on {node}, which is not connected"),
                out,
            );
            continue;
        }
        let open = async |query: &LogsQuery| match ahead.take() {
            Some(opened) => Ok(opened.await.map_err(|e| Failure::defect(e.to_string()))??),
            None => Ok(server.client().jobs().logs(&id, query).await?),
        };
        let written = match &args.out {
            None => one(args, task, out, |data| out.foreign(data), open).await,
            Some(folder) => {
                let ending = if args.stderr { "err" } else { "out" };
                // The order of the names is that of the tasks.
                let digits = total.saturating_sub(1).to_string().len();
                let path = folder.join(format!("{task:0digits$}.{ending}"));
                to_file(&path, args, task, out, open).await
            }
        };
        match written {
            Ok(copied) => partial |= copied.exit() != Exit::Ok,
            Err(e)
                if matches!(
                    e.reason(),
                    Some(Reason::WrongState | Reason::NotFound | Reason::Lost)
                ) =>
            {
                left_out(&mut missing, e.message().to_owned(), out);
            }
            Err(e) => return Err(e),
        }
    }
    if missing > 0 {
        out.note(&format!("without {}", human::plural(missing, "task")));
    }
    Ok(match missing > 0 || partial {
        true => Exit::Partial,
        false => Exit::Ok,
    })
}

/// Says so at its place, of the first ones.
fn left_out(missing: &mut u64, why: String, out: &Out) {
    *missing += 1;
    if *missing <= 20 {
        out.note(&why);
    }
}

/// Tasks that are over and whose node is not there, with its name.
async fn away(server: &Server, job: &str) -> Result<BTreeMap<u32, String>, Failure> {
    let nodes = pages(server, &Ask::new(Op::NodeList), u32::MAX).await?;
    let nodes: Vec<NodeView> = typed(&nodes["items"])?;
    let gone: BTreeSet<String> = nodes
        .into_iter()
        .filter(|n| n.state == NodeState::Offline)
        .map(|n| n.name)
        .collect();
    let mut away = BTreeMap::new();
    if !gone.is_empty() {
        let mut results = server.client().jobs().results(job, None, false).await?;
        while let Some(task) = results.next().await? {
            away.extend(
                task.node
                    .filter(|node| gone.contains(node))
                    .map(|node| (task.index, node)),
            );
        }
    }
    Ok(away)
}

/// A file that is there may be the only copy by now: it is replaced by a whole one only.
async fn to_file(
    path: &Path,
    args: &LogsArgs,
    task: u32,
    out: &Out,
    open: impl AsyncFn(&LogsQuery) -> Result<ByteStream, Failure>,
) -> Result<Copied, Failure> {
    let fail = |e| cannot_write(path, &e);
    let new = if path.exists() {
        path.with_added_extension("part")
    } else {
        path.to_owned()
    };
    let mut file = File::create(&new).map_err(fail)?;
    let copied = one(
        args,
        task,
        out,
        |data| file.write_all(data).map_err(fail),
        open,
    )
    .await;
    match &copied {
        Ok(copied) if copied.exit() == Exit::Ok || new == path => {
            std::fs::rename(&new, path).map_err(fail)?
        }
        Ok(_) => out.note(&format!(
            "{} stays; what is left is in {}",
            path.display(),
            new.display()
        )),
        Err(_) => std::fs::remove_file(&new).map_err(fail)?,
    }
    copied
}

fn cannot_write(path: &Path, e: &std::io::Error) -> Failure {
    Failure::file(format!("cannot write {}: {e}", path.display()))
}
