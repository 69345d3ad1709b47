//! The tables of `calls`. [`Table`] escapes the text that comes from programs.

use prism_api::ModelCallView;
use prism_types::Millis;

use super::amounts::dollars;
use crate::output::{Column, Table, human};

fn work(call: &ModelCallView) -> String {
    let name = call.work_name.as_ref().unwrap_or(&call.work);
    match call.task {
        Some(index) => format!("{name}.{index}"),
        None => name.clone(),
    }
}

/// Shows an amount only as exactly as it is known. A refused call has none.
fn amount(call: &ModelCallView, text: Option<String>) -> String {
    match (call.metering.as_str(), text) {
        ("refused", _) => String::new(),
        ("unmetered", _) | (_, None) => "unknown".to_owned(),
        ("estimated", Some(text)) => format!("~{text}"),
        (_, Some(text)) => text,
    }
}

fn tokens(call: &ModelCallView, count: u64) -> String {
    amount(call, Some(human::count(count)))
}

fn cost(call: &ModelCallView) -> String {
    amount(call, call.cost_usd.map(dollars))
}

fn time(ms: Option<f64>) -> String {
    let rounded = ms.map(|ms| Millis(ms.ceil() as u64));
    rounded.map(human::duration).unwrap_or_default()
}

fn latency(call: &ModelCallView) -> String {
    time((call.metering != "refused").then_some(call.latency_ms))
}

fn status(call: &ModelCallView) -> String {
    let code = call
        .status
        .map_or_else(|| "no response".to_owned(), |it| it.to_string());
    match call.metering.as_str() {
        "reported" => code,
        metering => format!("{code} ({metering})"),
    }
}

fn turn(call: &ModelCallView) -> String {
    call.turn.map(|it| it.to_string()).unwrap_or_default()
}

/// A header, its layout, and the text of a call's cell.
type CallColumn = (&'static str, Column, fn(&ModelCallView) -> String);

const COLUMNS: [CallColumn; 13] = [
    ("time", Column::Whole, |it| human::timestamp(it.started)),
    ("work", Column::Cut, work),
    ("turn", Column::Right, turn),
    ("step", Column::Cut, |it| {
        it.step.clone().unwrap_or_default()
    }),
    ("model", Column::Cut, |it| it.model.clone()),
    ("input", Column::Right, |it| tokens(it, it.input_tokens)),
    ("output", Column::Right, |it| tokens(it, it.output_tokens)),
    ("cost", Column::Right, cost),
    ("latency", Column::ExtraRight, latency),
    ("first token", Column::ExtraRight, |it| {
        time(it.first_token_ms)
    }),
    ("status", Column::Whole, status),
    ("id", Column::Extra, |it| it.id.clone()),
    ("message", Column::Extra, |it| {
        it.message.clone().unwrap_or_default()
    }),
];

pub(super) fn list(calls: &[ModelCallView]) -> Table {
    let mut columns = COLUMNS.to_vec();
    columns.retain(|(name, _, cell)| {
        let is_optional = matches!(*name, "turn" | "step" | "message");
        !is_optional || calls.iter().any(|call| !cell(call).is_empty())
    });
    let headers = columns
        .iter()
        .map(|(name, layout, _)| ((*name).to_owned(), *layout));
    let mut table = Table::with_columns(headers);
    for call in calls {
        table.row(columns.iter().map(|(_, _, cell)| cell(call)));
    }
    table
}

pub(super) fn fields(call: &ModelCallView) -> Table {
    let part = |count: u64| match count {
        0 => String::new(),
        _ => tokens(call, count),
    };
    let details = [
        ("cache read", part(call.cache_read_tokens)),
        ("cache write", part(call.cache_write_tokens)),
        ("reasoning", part(call.reasoning_tokens)),
        (
            "response model",
            call.response_model.clone().unwrap_or_default(),
        ),
        (
            "api",
            format!("{} {} at {}", call.provider, call.operation, call.server),
        ),
        ("namespace", call.namespace.clone()),
        ("node", call.node.clone()),
    ];
    let shared = COLUMNS.map(|(name, _, cell)| (name, cell(call)));
    let mut table = Table::fields();
    for (name, text) in shared.into_iter().chain(details) {
        if !text.is_empty() {
            table.row([name, &text]);
        }
    }
    table
}

#[cfg(test)]
mod tests {
    use prism_api::Described;

    use super::*;

    fn call(metering: &str, cost_usd: Option<f64>) -> ModelCallView {
        ModelCallView {
            metering: metering.to_owned(),
            cost_usd,
            status: Some(200),
            input_tokens: 1_200,
            turn: None,
            step: None,
            message: None,
            ..ModelCallView::sample()
        }
    }

    fn rendered(calls: &[ModelCallView]) -> String {
        list(calls).render(None, |_| None)
    }

    #[test]
    fn amounts_are_only_as_exact_as_their_source() {
        for (call, expected) in [
            (call("reported", Some(0.5)), ["1,200", "$0.50", "200"]),
            (call("reported", None), ["1,200", "unknown", "200"]),
            (
                call("estimated", Some(0.5)),
                ["~1,200", "~$0.50", "200 (estimated)"],
            ),
            (
                call("unmetered", None),
                ["unknown", "unknown", "200 (unmetered)"],
            ),
            (call("refused", None), ["", "", "200 (refused)"]),
        ] {
            let cells = [tokens(&call, call.input_tokens), cost(&call), status(&call)];
            assert_eq!(cells, expected);
        }
    }

    #[test]
    fn turn_and_step_have_columns_only_if_a_call_has_them() {
        let plain = call("reported", None);
        let text = rendered(std::slice::from_ref(&plain));
        assert!(!text.contains("TURN") && !text.contains("STEP"), "{text}");
        let text = rendered(&[plain, ModelCallView::sample()]);
        assert!(text.contains("TURN") && text.contains("STEP"), "{text}");
    }

    #[test]
    fn a_program_cannot_add_lines_or_escape_sequences() {
        let mut call = call("reported", None);
        call.model = "m\x1b[2K\nfake".to_owned();
        call.message = Some(call.model.clone());
        let text = rendered(&[call]);
        assert_eq!((text.lines().count(), text.contains('\x1b')), (2, false));
    }
}
