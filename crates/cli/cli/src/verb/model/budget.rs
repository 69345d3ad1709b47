//! `model budget`.

use clap::Args;
use prism_api::{ModelBudgetUpdate, ModelBudgetView, WorkloadView, routes};
use prism_types::Reason;

use super::amounts::{dollars, total_cost, with_limit};
use crate::exit::Failure;
use crate::model_args::{LimitFlag, ModelLimitArgs};
use crate::output::{CliOutput, Table, human};
use crate::server::Server;
use crate::verb::workload::select::workload_name;
use crate::work::metered::MeteredWork;

/// The request for the limit flags, or `None` if none was given.
pub fn limit_update(limits: &ModelLimitArgs) -> Option<ModelBudgetUpdate> {
    fn text<T>(flag: Option<&LimitFlag<T>>, format: fn(&T) -> String) -> Option<String> {
        flag.map(|it| it.0.as_ref().map_or_else(|| "none".to_owned(), format))
    }
    let update = ModelBudgetUpdate {
        usd: text(limits.max_model_usd.as_ref(), |it| it.dollars().to_string()),
        tokens: text(limits.max_model_tokens.as_ref(), u64::to_string),
        calls_per_minute: text(limits.max_model_rate.as_ref(), u32::to_string),
        accept_unmetered: None,
    };
    (update != ModelBudgetUpdate::default()).then_some(update)
}

/// Applies the limit flags to workloads with model APIs. An earlier `model budget` would otherwise
/// keep overriding a limit that the spec already has.
pub async fn set_limits(
    workloads: &[WorkloadView],
    limits: &ModelLimitArgs,
    server: &Server,
) -> Result<(), Failure> {
    let Some(update) = limit_update(limits) else {
        return Ok(());
    };
    for id in workloads.iter().map(|it| it.id.to_string()) {
        if server
            .call(routes::ModelBudgetGet.at(&id))
            .await?
            .has_model_apis
        {
            server
                .call(routes::ModelBudgetSet.at(&id).json(&update))
                .await?;
        }
    }
    Ok(())
}

/// Show or change the model budget of a job, sweep, sandbox, workload or agent.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  prismctl model budget research
  prismctl model budget research --max-model-usd 20 --max-model-rate none
  prismctl model budget job/label --accept-unmetered

Omitted limits are unchanged. A change overrides the spec's `model_budget`
until that changes the same limit. A workload's budget renews each UTC month.")]
pub struct ModelBudgetArgs {
    /// Name or ID; KIND/NAME selects a kind, and STACK/SERVICE a service
    #[arg(value_name = "NAME", value_parser = workload_name)]
    pub(super) work: String,
    #[command(flatten)]
    limits: ModelLimitArgs,
    /// Allow further calls, although the cost of the unmetered calls so far is unknown
    #[arg(long)]
    accept_unmetered: bool,
}

impl ModelBudgetArgs {
    pub(super) fn update(&self) -> Option<ModelBudgetUpdate> {
        match self.accept_unmetered {
            false => limit_update(&self.limits),
            true => Some(ModelBudgetUpdate {
                accept_unmetered: Some(true),
                ..limit_update(&self.limits).unwrap_or_default()
            }),
        }
    }
}

pub(super) async fn run(
    args: &ModelBudgetArgs,
    server: &Server,
    out: &CliOutput,
) -> Result<(), Failure> {
    let (name, work) = (&args.work, MeteredWork::find(&args.work, server).await?);
    let id = match (work.ids.as_slice(), work.task) {
        ([id], None) => id,
        (_, Some(_)) => {
            let why = format!("{name} is a task, which shares its job's budget; name the job");
            return Err(Failure::usage(why));
        }
        _ => {
            let why =
                format!("each service of {name} has its own budget; name one as {name}/SERVICE");
            return Err(Failure::usage(why));
        }
    };
    let (view, answer) = match args.update() {
        Some(update) => {
            server
                .fetch(routes::ModelBudgetSet.at(id).json(&update))
                .await?
        }
        None => server.fetch(routes::ModelBudgetGet.at(id)).await?,
    };
    out.doc(&answer, || fields(&view))?;
    if view.unmetered_unaccepted {
        out.note("after an unmetered call, a limit on cost or tokens refuses further calls; to allow them, add --accept-unmetered");
    }
    Ok(())
}

/// The metered usage of work in one line, if it has made calls and the token may see them.
pub async fn metered_summary(id: &str, server: &Server) -> Result<Option<String>, Failure> {
    let view = match server.call(routes::ModelBudgetGet.at(id)).await {
        // Older servers lack the route.
        Err(e) if matches!(e.reason(), Some(Reason::Forbidden | Reason::NotFound)) => {
            return Ok(None);
        }
        view => view?,
    };
    let cost = total_cost(view.used_usd, view.unpriced + view.unmetered);
    let (calls, tokens) = (
        human::count(view.calls),
        human::plural(view.used_tokens, "token"),
    );
    Ok((view.calls > 0).then(|| format!("{calls}, with {tokens}; cost {cost}")))
}

fn fields(view: &ModelBudgetView) -> Table {
    let name = view.work_name.as_ref().unwrap_or(&view.work);
    let period = match view.monthly {
        true => "this month (UTC)",
        false => "since creation",
    };
    let cost = total_cost(view.used_usd, view.unpriced + view.unmetered);
    let tokens = with_limit(
        human::count(view.used_tokens),
        view.tokens.map(human::count),
    );
    let mut table = Table::fields();
    table.row(["work", &format!("{}/{name}", view.work_kind)]);
    table.row(["period", period]);
    table.row(["cost", &with_limit(cost, view.usd.map(dollars))]);
    table.row(["tokens", &tokens]);
    table.row(["calls", &human::count(view.calls)]);
    if let Some(rate) = view.calls_per_minute {
        let calls = human::plural(rate.into(), "call");
        table.row(["rate limit", &format!("{calls} per minute")]);
    }
    for (label, calls) in [("unpriced", view.unpriced), ("unmetered", view.unmetered)] {
        if calls > 0 {
            table.row([label, &human::plural(calls, "call")]);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    #[test]
    fn usage_is_shown_with_the_limits_that_are_set() {
        let view = ModelBudgetView {
            usd: Some(5.0),
            used_usd: 0.25,
            tokens: None,
            unpriced: 0,
            unmetered: 0,
            ..ModelBudgetView::sample()
        };
        let text = fields(&view).render(None, |_| None);
        assert!(text.contains(" $0.25 of $5.00\n"), "{text}");
        assert!(
            text.contains(" 4,096\n") && !text.contains("unpriced"),
            "{text}"
        );
    }
}
