//! Shows usage totals, and lists and edits allowances.

use askama::Template;
use axum::Router;
use axum::routing::get;
use prism_api::{AllowanceUpdate, AllowanceView, Op, UsageRow, routes};

use crate::api::PageRequest;
use crate::pages::model_calls::cells;
use crate::ui::{Cell, Column, Filters, Layout, Table, Tabs};
use crate::{FormData, PageContext, PageResult, format};

const AMOUNTS: [&str; 3] = ["CPU hours", "Memory GiB hours", "GPU hours"];
const MODEL_AMOUNTS: [&str; 3] = ["Model calls", "Model tokens", "Model cost"];
const MODEL_LIMITS: [&str; 3] = ["Model cost", "Model tokens", "Model calls per minute"];
/// Each tab's label and `by` parameter.
const GROUPS: [(&str, &str); 5] = [
    ("Namespace", ""),
    ("User", "user"),
    ("Node", "node"),
    ("Kind", "kind"),
    ("Month", "month"),
];

pub(crate) fn routes() -> Router {
    Router::new()
        .route("/ui/usage", get(totals))
        .route("/ui/usage/allowances", get(allowances))
        .route("/ui/usage/allowances/set", get(edit).post(save))
}

#[derive(Template)]
#[template(path = "usage/allowance.html")]
struct AllowanceForm {
    form: FormData,
    error: Option<String>,
}

async fn totals(cx: PageContext) -> PageResult {
    let chosen = GROUPS
        .into_iter()
        .skip(1)
        .find(|it| Some(it.1) == cx.query("by"));
    let (label, by) = chosen.unwrap_or(("Namespace", "namespace"));
    let request = routes::UsageList.paged(&cx).forward(&cx, &["from", "to"]);
    let tabs = GROUPS
        .into_iter()
        .fold(Tabs::new("Group by"), |tabs, (label, value)| {
            tabs.choice(&cx, label, "by", value)
        });
    let page = request.query("by", by).call(&cx).await?;
    let (rows, next) = (page.items, page.next);
    let filters = Filters::new(&cx)
        .search("from", "From (YYYY-MM)")
        .search("to", "To (YYYY-MM)")
        .tabs(tabs);
    let table = usage_table(&cx, (label, by), &rows)
        .filters(filters)
        .empty("No usage in this period.")
        .next(next);
    let mut layout = Layout::new("Usage")
        .subtitle("Totals for the current month in UTC, unless you enter dates.");
    if rows.iter().any(|row| row.model_calls > 0) && cx.can(Op::ModelCallList) {
        layout = layout.link("Model calls", cx.url("/ui/model-calls"));
    }
    layout
        .link("Allowances", cx.url("/ui/usage/allowances"))
        .render(&cx, &table)
}

fn usage_table(cx: &PageContext, (label, by): (&str, &str), rows: &[UsageRow]) -> Table {
    let has_models = rows.iter().any(|row| row.model_calls > 0);
    let mut columns = vec![Column::text(label)];
    columns.extend(AMOUNTS.map(Column::number));
    if has_models {
        columns.extend(MODEL_AMOUNTS.map(Column::number));
    }
    let mut table = Table::new(cx, "Usage", columns);
    for row in rows {
        let name = row.group(by).unwrap_or("(other)");
        let hours = [row.cpu_hours, row.memory_gib_hours, row.gpu_hours];
        let mut values = vec![Cell::text(name)];
        values.extend(hours.map(|hours| Cell::text(format!("{hours:.4}"))));
        if has_models {
            let is_partial = row.unpriced_calls + row.unmetered_calls > 0;
            values.extend([
                Cell::count(row.model_calls),
                Cell::count(row.input_tokens.saturating_add(row.output_tokens)),
                Cell::text(format::capitalize(&cells::total_cost(
                    row.cost_usd,
                    is_partial,
                ))),
            ]);
        }
        table.row(name, values);
    }
    table
}

fn allowance_table(cx: &PageContext, allowances: &[AllowanceView]) -> Table {
    let has_models = allowances.iter().any(|it| {
        let amounts = [&it.model_usd, &it.model_tokens];
        it.model_rate.is_some() || amounts.iter().any(|it| it.used > 0.0 || it.limit.is_some())
    });
    let mut columns = vec![Column::text("Holder"), Column::number("GPUs")];
    columns.extend(AMOUNTS.map(Column::number));
    if has_models {
        columns.extend(MODEL_LIMITS.map(Column::number));
    }
    let mut table = Table::new(cx, "Allowances", columns);
    for it in allowances {
        let holder = Cell::text(&it.holder).note(if it.exhausted { "Used up" } else { "" });
        let mut values = vec![holder];
        values
            .extend([&it.gpu, &it.cpu_hours, &it.memory_gib_hours, &it.gpu_hours].map(Cell::text));
        if has_models {
            values.extend([
                cells::limited_cost(&it.model_usd, it.unknown_cost_calls > 0),
                cells::limited(&it.model_tokens, cells::whole_number),
                Cell::optional(it.model_rate),
            ]);
        }
        table.row(&it.holder, values);
    }
    table
}

async fn allowances(cx: PageContext) -> PageResult {
    let page = routes::AllowanceList.paged(&cx).call(&cx).await?;
    let table = allowance_table(&cx, &page.items).next(page.next);
    let mut layout = Layout::new("Allowances")
        .subtitle("Beyond a limit, new work waits or model calls stop. Hours, cost and tokens renew each month.");
    if cx.can(Op::AllowanceSet) {
        layout = layout.link("Set allowance", cx.url("/ui/usage/allowances/set"));
    }
    layout.render(&cx, &table)
}

async fn edit(cx: PageContext) -> PageResult {
    let page = AllowanceForm {
        form: FormData::default(),
        error: None,
    };
    Layout::new("Set allowance").render(&cx, &page)
}

async fn save(cx: PageContext, form: FormData) -> PageResult {
    let update = AllowanceUpdate {
        holder: form.get("holder").trim().to_owned(),
        gpu: form.optional("gpu")?,
        cpu_hours: form.optional("cpu_hours")?,
        memory_gib_hours: form.optional("memory_gib_hours")?,
        gpu_hours: form.optional("gpu_hours")?,
        model_usd: form.optional("model_usd")?,
        model_tokens: form.optional("model_tokens")?,
        model_rate: form.optional("model_rate")?,
    };
    let Err(error) = routes::AllowanceSet.json(&update).open(&cx).await else {
        return cx.redirect(&cx.url("/ui/usage/allowances"));
    };
    let page = AllowanceForm {
        form,
        error: Some(error.message),
    };
    Layout::new("Set allowance")
        .status(error.status)
        .render(&cx, &page)
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    #[test]
    fn model_totals_appear_with_the_first_call_and_an_unpriced_cost_is_unknown() {
        let cx = PageContext::for_test("/ui/usage");
        let html = |calls: u64| {
            let row = UsageRow {
                model_calls: calls,
                unpriced_calls: calls,
                cost_usd: 0.0,
                ..UsageRow::sample()
            };
            usage_table(&cx, ("Namespace", "namespace"), &[row]).to_string()
        };
        assert!(!html(0).contains("Model"));
        assert!(html(3).contains("Unknown") && !html(3).contains('$'));
    }
}
