//! `ls`: lists all kinds of work in one table.

use clap::Args;
use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use futures::future::join_all;
use prism_api::{ApiRequest, WorkType};
use prism_types::Reason;
use serde_json::json;

use super::item::WorkItem;
use crate::exit::{CliResult, Exit, Failure};
use crate::listing::{ListArgs, fetch_json, print_or_watch};
use crate::output::{CliOutput, Column, Format, Table, doc, human};
use crate::server::{Server, now};
use crate::verb::job::local_runs::has_label;

/// List work of every kind.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl ls
  prismctl ls workload agent --watch
  prismctl ls -l team=search -o json

--limit applies to each kind. `prismctl job ls` and the other kinds' own lists
have more columns and filters.")]
pub struct WorkListArgs {
    /// List only these kinds
    #[arg(value_name = "KIND", value_parser = kind_parser())]
    kinds: Vec<WorkType>,
    /// Include finished sandboxes and builds
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    list: ListArgs,
}

fn kind_parser() -> impl TypedValueParser<Value = WorkType> {
    let value = |kind: &WorkType| PossibleValue::new(kind.as_str()).alias(kind.plural());
    PossibleValuesParser::new(WorkType::ALL.iter().map(value)).try_map(|word| {
        let is_named = |kind: &WorkType| word == kind.as_str() || word == kind.plural();
        let mut all = WorkType::ALL.iter().copied();
        all.find(is_named).ok_or("unknown kind")
    })
}

/// The items of all kinds, and what the list leaves out.
#[derive(Default)]
struct WorkList {
    items: Vec<WorkItem>,
    /// The kinds that have more than `--limit` items.
    truncated: Vec<WorkType>,
    /// The kinds that the token may not list.
    forbidden: Vec<WorkType>,
}

impl WorkListArgs {
    fn selects(&self, kind: WorkType) -> bool {
        self.kinds.is_empty() || self.kinds.contains(&kind)
    }

    /// Returns `None` if no work of this kind can match.
    fn request(&self, kind: WorkType) -> Option<ApiRequest> {
        let request = ApiRequest::new(kind.list_op());
        let takes = |name| request.route().query.iter().any(|it| it.name == name);
        if !self.selects(kind) || !self.list.labels.is_empty() && !takes("label") {
            return None;
        }
        let request = match kind {
            WorkType::Sandbox => request.flag("all", self.all).flag("kept", true),
            _ => request,
        };
        Some(self.list.apply_filters(request))
    }

    async fn fetch(&self, server: &Server) -> Result<WorkList, Failure> {
        let pages = WorkType::ALL.iter().filter_map(|&kind| {
            let request = self.request(kind)?;
            Some(async move { (kind, fetch_json(server, &request, self.list.limit).await) })
        });
        let (mut list, mut refusal, mut has_page) = (WorkList::default(), None, false);
        for (kind, page) in join_all(pages).await {
            let page = match page {
                Err(e) if self.kinds.is_empty() && e.reason() == Some(Reason::Forbidden) => {
                    list.forbidden.push(kind);
                    refusal = Some(e);
                    continue;
                }
                // Older servers lack some kinds.
                Err(e) if self.kinds.is_empty() && e.reason() == Some(Reason::NotFound) => {
                    refusal.get_or_insert(e);
                    continue;
                }
                page => page?,
            };
            has_page = true;
            // Every deploy leaves a finished build.
            let hides_finished = kind == WorkType::Build && !self.all && self.kinds.is_empty();
            for view in page["items"].as_array().into_iter().flatten() {
                let item = WorkItem::read(kind, view)?;
                if item.kind == kind && (item.active || !hides_finished) {
                    list.items.push(item);
                }
            }
            if !page["next"].is_null() && !hides_finished {
                list.truncated.push(kind);
            }
        }
        refusal.filter(|_| !has_page).map_or(Ok(list), Err)
    }

    async fn local_runs(&self, out: &CliOutput) -> Result<WorkList, Failure> {
        let mut list = WorkList::default();
        let pipelines = crate::verb::pipeline::local::all().into_iter();
        let jobs = crate::verb::run::all(out).await.into_iter();
        let pipelines = pipelines.map(|view| (WorkType::Pipeline, view));
        for (kind, view) in jobs.map(|view| (WorkType::Job, view)).chain(pipelines) {
            let item = WorkItem::read(kind, &view)?;
            if !self.selects(item.kind) || !self.list.labels.iter().all(|it| has_label(&view, it)) {
                continue;
            }
            let listed = list.items.iter().filter(|it| it.kind == item.kind).count();
            if listed < self.list.limit as usize {
                list.items.push(item);
            } else if !list.truncated.contains(&item.kind) {
                list.truncated.push(item.kind);
            }
        }
        Ok(list)
    }

    /// Lists the work of a server, or else the local runs.
    ///
    /// # Errors
    /// If a request fails or the output cannot be written.
    pub async fn run(&self, server: Option<&Server>, out: &CliOutput) -> CliResult {
        print_or_watch(out, self.list.watch, async || {
            let list = match server {
                Some(server) => self.fetch(server).await?,
                None => self.local_runs(out).await?,
            };
            if !self.list.watch.watch {
                list.print_notes(out);
                if let Some(server) = server.filter(|_| list.items.is_empty()) {
                    server.check_namespace().await;
                }
            }
            Ok(match out.format {
                Format::Table if list.items.is_empty() && !self.list.watch.watch => {
                    out.note(if self.kinds.is_empty() && self.list.labels.is_empty() {
                        "there is no work; start some with `prismctl run`, `deploy` or `apply`"
                    } else {
                        "no work matches"
                    });
                    String::new()
                }
                Format::Ndjson => list
                    .items
                    .iter()
                    .map(|it| doc::json_line(&json!(it)))
                    .collect(),
                _ => {
                    let document = json!({"items": list.items, "truncated": list.truncated});
                    out.format_doc(&document, || table(&list.items))
                }
            })
        })
        .await?;
        Ok(Exit::Ok)
    }
}

impl WorkList {
    fn print_notes(&self, out: &CliOutput) {
        let words =
            |kinds: &[WorkType]| Vec::from_iter(kinds.iter().map(|it| it.plural())).join(", ");
        if !self.truncated.is_empty() {
            let kinds = words(&self.truncated);
            out.note(&format!(
                "there are more {kinds}: raise --limit to see them"
            ));
        }
        if !self.forbidden.is_empty() {
            out.note(&format!(
                "this token may not list {}",
                words(&self.forbidden)
            ));
        }
    }
}

fn table(items: &[WorkItem]) -> Table {
    let mut table = Table::new([
        ("kind", Column::Whole),
        ("name", Column::Cut),
        ("status", Column::Whole),
        ("age", Column::ExtraRight),
        ("detail", Column::Extra),
        ("namespace", Column::IfUsed),
    ]);
    let is_mixed = items.iter().any(|it| it.namespace != items[0].namespace);
    for item in items {
        table.row([
            item.kind.as_str(),
            &item.name,
            &item.status,
            &human::age(item.created, now()),
            &item.detail,
            if is_mixed { &item.namespace } else { "" },
        ]);
    }
    table
}
