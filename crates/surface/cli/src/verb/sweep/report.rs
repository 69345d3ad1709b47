//! `sweep report`: write a self-contained HTML report without scripts.

use base64::Engine;
use prism_api::{BeamStatus, Op, SweepView};
use prism_client::RawRequest;

use super::beams::{BeamTable, ShownArgs, number};
use crate::exit::{CliResult, Exit, Failure};
use crate::output::{CliOutput, human};
use crate::server::{Server, typed};
use crate::verb::job::{self, files};

/// Of all pictures together, in bytes.
const PICTURES_MAX: u64 = 64 << 20;
const HEAD: &str = include_str!("report_head.html");

/// Whether a file is a report, which is no part of the project that it lies in.
pub fn is_report(path: &std::path::Path) -> bool {
    let mut begin = [0; HEAD.len()];
    path.extension().is_some_and(|ending| ending == "html")
        && path.is_file()
        && std::fs::File::open(path)
            .and_then(|mut file| std::io::Read::read_exact(&mut file, &mut begin))
            .is_ok()
        && begin == HEAD.as_bytes()
}

fn text(raw: &str) -> String {
    raw.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}

fn table(sweep: &SweepView) -> Result<String, Failure> {
    let row = |(n, cells): (usize, &Vec<String>)| {
        cells.iter().fold("\n<tr>".to_owned(), |row, cell| {
            row + if n == 0 { "<th>" } else { "<td>" } + &text(cell)
        })
    };
    Ok(format!(
        "<table>{}</table>\n",
        BeamTable::of(sweep, &ShownArgs::default())?
            .cells()
            .iter()
            .enumerate()
            .map(row)
            .collect::<String>()
    ))
}

/// Where each lies between the least and the greatest, from 0 to 1.
fn spread(values: Vec<f64>) -> Vec<f64> {
    let (low, high) = values
        .iter()
        .fold((f64::MAX, f64::MIN), |(low, high), value| {
            (low.min(*value), high.max(*value))
        });
    values
        .iter()
        .map(|value| {
            if high > low {
                (value - low) / (high - low)
            } else {
                0.5
            }
        })
        .collect()
}

/// Numbers as they are, and other values by the order of their texts.
fn along_axis(values: &[&serde_json::Value]) -> Vec<f64> {
    let texts = Vec::from_iter(values.iter().map(ToString::to_string));
    let names = Vec::from_iter(std::collections::BTreeSet::from_iter(&texts));
    let rank = |text| names.partition_point(|name| *name < text) as f64;
    let numbers: Option<_> = values.iter().map(|value| value.as_f64()).collect();
    numbers.unwrap_or_else(|| texts.iter().map(rank).collect())
}

/// The objective over one parameter, a dot for each beam.
fn plot(sweep: &SweepView, parameter: &str, metric: &str) -> String {
    let done = sweep
        .completed
        .iter()
        .filter(|beam| matches!(beam.status, BeamStatus::Done | BeamStatus::EarlyStopped));
    let dots: Vec<_> = done
        .filter_map(|beam| {
            Some((
                beam.index,
                beam.point.get(parameter)?,
                number(beam.result.as_ref()?.get(metric)?)?,
            ))
        })
        .collect();
    let xs = along_axis(&Vec::from_iter(dots.iter().map(|dot| dot.1)));
    let least = xs.iter().copied().fold(f64::MAX, f64::min);
    let is_log = least > 0.0 && xs.iter().any(|x| x / least >= 20.0);
    let xs = spread(
        xs.iter()
            .map(|x| if is_log { x.ln() } else { *x })
            .collect(),
    );
    let places = xs
        .into_iter()
        .zip(spread(dots.iter().map(|dot| dot.2).collect()));
    let (mut marks, mut labelled) = (String::new(), [Vec::new(), Vec::new()]);
    for ((index, at, value), (x, y)) in dots.iter().zip(places) {
        let (x, y, at, value) = (
            90.0 + x * 290.0,
            200.0 - y * 185.0,
            text(&job::scalar(at)),
            human::number(*value),
        );
        let colour = if sweep.best.as_ref().is_some_and(|best| best.index == *index) {
            "#d55e00"
        } else {
            "#0072b288"
        };
        marks += &format!(
            r#"<circle cx="{x:.1}" cy="{y:.1}" r="4" fill="{colour}"><title>beam {index}: {value} at {at}</title></circle>"#
        );
        let labels = [
            (
                x,
                format!(r#"<text x="{x:.1}" y="228" text-anchor="middle">{at}</text>"#),
            ),
            (
                3.0 * y,
                format!(r#"<text x="64" y="{y:.1}" dy="4" text-anchor="end">{value}</text>"#),
            ),
        ];
        for (taken, (place, label)) in labelled.iter_mut().zip(labels) {
            if taken.iter().all(|other: &f64| (other - place).abs() > 60.0) {
                taken.push(place);
                marks += &label;
            }
        }
    }
    let caption = text(&format!(
        "{metric} by {parameter}{}",
        if is_log { " (logarithmic)" } else { "" }
    ));
    format!(
        r#"<figure><svg width="420" viewBox="0 0 420 235"><path d="M70 5V212H400" fill="none" stroke="gray"/>{marks}</svg><figcaption>{caption}</figcaption></figure>"#
    )
}

/// Those of each beam, the best first.
async fn pictures(sweep: &SweepView, server: &Server) -> Result<String, Failure> {
    let (id, mut room, mut html) = (sweep.id.to_string(), PICTURES_MAX, String::new());
    let mut all = match files::list(server, &id, None).await {
        Err(e) if e.reason() == Some(prism_types::Reason::Invalid) => return Ok(html),
        listed => listed?,
    };
    all.sort_by_key(|of| sweep.best.as_ref().is_none_or(|best| best.index != of.task));
    for of in all {
        let mut figures = of.problem.as_deref().map(text).unwrap_or_default();
        for file in &of.files {
            let kind = file
                .path
                .rsplit('.')
                .next()
                .unwrap_or_default()
                .to_ascii_lowercase()
                .replace("jpg", "jpeg")
                .replace("svg", "svg+xml");
            if !matches!(&*kind, "png" | "jpeg" | "gif" | "webp" | "svg+xml") {
                continue;
            }
            let (name, Some(left)) = (text(&file.path), room.checked_sub(file.size)) else {
                figures += &format!(
                    "<p>{} omitted: the report reached its size limit</p>",
                    text(&file.path)
                );
                continue;
            };
            room = left;
            let data = base64::engine::general_purpose::STANDARD.encode(
                server
                    .client()
                    .download(files::ask(&id, of.task, file), 0)
                    .await?
                    .all()
                    .await?,
            );
            figures += &format!(
                r#"<figure><img alt="{name}" src="data:image/{kind};base64,{data}"><figcaption>{name}</figcaption></figure>"#
            );
        }
        if !figures.is_empty() {
            let point = sweep
                .completed
                .iter()
                .find(|beam| beam.index == of.task)
                .into_iter()
                .flat_map(|beam| &beam.point);
            let point =
                Vec::from_iter(point.map(|(name, value)| format!("{name}={}", job::exact(value))))
                    .join(" ");
            html += &format!("<h3>Beam {} {}</h3>{figures}\n", of.task, text(&point));
        }
    }
    Ok(html)
}

pub(super) async fn run(
    name: &str,
    file: Option<std::path::PathBuf>,
    server: &Server,
    out: &CliOutput,
) -> CliResult {
    let mut sweep: SweepView = typed(&server.ask(RawRequest::new(Op::SweepGet).at(name)).await?)?;
    let mut html = format!("{HEAD}<title>{0}</title><h1>{0}</h1>", text(&sweep.name));
    let best = sweep
        .best
        .as_ref()
        .map(|best| job::best(best, sweep.objective.as_ref()));
    let lines = [
        sweep.task.clone(),
        format!("{}: {}", sweep.status, super::show::counted(&sweep)),
    ]
    .into_iter()
    .chain(best)
    .chain(sweep.message.clone());
    html.extend(
        lines
            .chain(super::doubts(&sweep))
            .map(|line| format!("<p>{}</p>", text(&line))),
    );
    sweep
        .completed
        .iter_mut()
        .filter_map(|beam| beam.result.as_mut())
        .for_each(super::show::flatten);
    if let Some(objective) = &sweep.objective {
        html.extend(
            sweep
                .parameters
                .iter()
                .map(|parameter| plot(&sweep, parameter, &objective.metric)),
        );
    }
    if let Some(points) = super::seeds::by_point(&sweep) {
        html += &format!("<h2>Points</h2>{}", table(&points)?);
    }
    html += &format!(
        "<h2>Beams</h2>{}{}",
        table(&sweep)?,
        pictures(&sweep, server).await?
    );
    let file = file.unwrap_or_else(|| format!("{}.html", sweep.name).into());
    std::fs::write(&file, html)
        .map_err(|e| Failure::file(format!("cannot write {}: {e}", file.display())))?;
    out.note(&format!("the report is in {}", file.display()));
    Ok(Exit::Ok)
}
