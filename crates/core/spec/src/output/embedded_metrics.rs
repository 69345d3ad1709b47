//! Detects a metric object that shares a line with other text. It is not counted, because it could be either a baseline
//! or the final score.

use super::find::{EXCERPT_MAX, last_with, object_offset};
use super::object;

/// If the last object with `metric` shares a line with other text, returns an excerpt of the line
/// and the metric's value.
pub fn last_embedded_metric(output: &[u8], metric: &str) -> Option<(String, String)> {
    let output = String::from_utf8_lossy(output);
    let name = metric.rsplit(['.', '/']).next()?;
    let names = ['"', '\''].map(|quote| format!("{name}{quote}:"));
    let at = names.iter().filter_map(|name| output.rfind(name)).max()?;
    // An object's continuation lines are indented.
    let mut starts = output[..at]
        .rmatch_indices(['\n', '\r'])
        .map(|(end, _)| end + 1);
    let start = starts.find(|start| !output[*start..].starts_with([' ', '\t', '\n', '\r']));
    let from = &output[start.unwrap_or(0)..];
    let line = from.lines().next()?;
    let in_list = || {
        from[..at - start.unwrap_or(0)]
            .rfind('{')
            .filter(|_| line.trim_end().ends_with('['))
    };
    let open = line.find('{').or_else(in_list)?;
    let text = &from[open..open + balanced_len(&from[open..])?];
    let after = from[open + text.len()..].split(['\n', '\r']).next()?;
    if object_offset(line.as_bytes()).is_some() && after.trim().is_empty() {
        return None;
    }
    let value = last_with(object::parse(text).ok()?.text.as_bytes(), metric)?;
    let excerpt = from[..open + text.len() + after.len()]
        .split_whitespace()
        .flat_map(|word| word.chars().chain([' ']));
    Some((
        excerpt
            .take(EXCERPT_MAX)
            .collect::<String>()
            .trim_end()
            .to_owned(),
        value,
    ))
}

/// Returns the last line with a number for `metric`, if that line is plain text and the number
/// differs from `recorded`, allowing for rounding and percentages.
pub fn last_plain_text_metric(output: &[u8], metric: &str, recorded: f64) -> Option<String> {
    let output = String::from_utf8_lossy(output);
    let is_name = |c: char| c.is_alphanumeric() || "_./-".contains(c);
    let (at, number) = output.rmatch_indices(metric).find_map(|(at, _)| {
        let after = &output[at + metric.len()..];
        let rest = after.trim_start_matches([' ', '"', '\'', '\\', ':', '=', ',']);
        let number = rest
            .split(|c: char| !c.is_ascii_digit() && !".-+e".contains(c))
            .next()?;
        let number = number.trim_end_matches(['.', 'e']);
        let is_word = !output[..at].ends_with(is_name) && rest.len() < after.len();
        (is_word && number.parse::<f64>().is_ok()).then_some((at, number))
    })?;
    let start = output[..at].rfind(['\n', '\r']).map_or(0, |end| end + 1);
    let line = output[start..].split(['\n', '\r']).next()?;
    let (digits, exponent) = number.split_once('e').unwrap_or((number, "0"));
    let places = i32::try_from(digits.split_once('.').map_or(0, |(_, part)| part.len())).ok()?;
    let tolerance: f64 = format!("1e{}", exponent.parse::<i32>().ok()?.saturating_sub(places))
        .parse()
        .ok()?;
    let value: f64 = number.parse().ok()?;
    let is_same = [recorded, recorded * 100.0]
        .iter()
        .any(|expected| (expected - value).abs() < tolerance);
    let is_object = line.starts_with([' ', '\t']) || object_offset(line.as_bytes()).is_some();
    (!is_same && !is_object).then(|| line.chars().take(EXCERPT_MAX).collect())
}

/// Returns the length of `text` from its opening brace through the matching closing brace.
fn balanced_len(text: &str) -> Option<usize> {
    let mut depth = 0_usize;
    let mut braces = text.match_indices(['{', '}']);
    let last = braces.find(|(_, brace)| {
        depth = if *brace == "{" { depth + 1 } else { depth - 1 };
        depth == 0
    });
    last.map(|(at, _)| at + 1)
}
