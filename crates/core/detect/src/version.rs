//! Selects a base image for a requested runtime version, and makes the build verify that version.

use crate::writer::shell_word;
use crate::{BuildRecipe, DetectError};

/// The weights that turn major, minor and patch into one number.
const WEIGHTS: [u64; 3] = [1_000_000, 1_000, 1];
const UNBOUNDED: u64 = 1_000_000_000;
const REQUEST_BYTES_MAX: usize = 200;

/// Half-open intervals of version numbers.
type VersionSet = Vec<(u64, u64)>;

pub(crate) struct LanguageRuntime {
    /// The name of the official image.
    pub(crate) image: &'static str,
    /// Release series, in order of preference.
    pub(crate) series: &'static [&'static str],
    pub(crate) program: &'static str,
    /// Arguments that make the program print its version as one number.
    pub(crate) print_version: &'static str,
}

/// A version or range, in the syntax of Python or npm.
pub(crate) struct VersionRequest {
    pub(crate) file: &'static str,
    pub(crate) text: String,
}

impl VersionRequest {
    /// Reads the first line that is not a comment.
    pub(crate) fn in_file(file: &'static str, text: &str) -> Option<Self> {
        let mut lines = text
            .lines()
            .filter_map(|line| line.split('#').next())
            .map(str::trim);
        let text = lines.find(|line| !line.is_empty())?.to_owned();
        Some(Self { file, text })
    }
}

impl LanguageRuntime {
    /// Whether `reference` is a version of the official image, from any registry.
    pub(crate) fn is_own_image(&self, reference: &str) -> bool {
        let name = reference.rsplit('/').next().unwrap_or_default();
        name.split([':', '@']).next() == Some(self.image)
    }

    /// Writes `FROM`, and a check if the project requests a version.
    pub(crate) fn write_base(
        &self,
        base: Option<&str>,
        request: Option<VersionRequest>,
        recipe: &mut BuildRecipe,
    ) -> Result<(), DetectError> {
        let mut allowed = vec![(0, UNBOUNDED)];
        let mut reason = "no version is requested".to_owned();
        if let Some(VersionRequest { file, text }) = &request {
            allowed = parse(text).filter(|set| !set.is_empty()).ok_or_else(|| {
                let shown: String = text.chars().take(REQUEST_BYTES_MAX).collect();
                DetectError(format!(
                    "{file}: {shown:?} matches no {} version; write one such as {}",
                    self.image, self.series[0]
                ))
            })?;
            reason = format!("{file} requests {text}");
        }
        let image = base.map_or_else(
            || format!("{}:{}-slim", self.image, self.tag(&allowed)),
            str::to_owned,
        );
        recipe.choose(format!("base image: {image} ({reason})"));
        recipe.line(&format!("FROM {image}"));
        if request.is_some() && base.is_some() {
            let tests = Vec::from_iter(
                allowed
                    .iter()
                    .map(|(low, high)| format!("v >= {low} && v < {high}")),
            );
            let Self {
                program,
                print_version,
                ..
            } = self;
            recipe.line(&format!(
                "RUN v=$({program} {print_version}) && [ $(({})) = 1 ] \\\n || {{ echo {} \"$({program} --version)\"; exit 1; }}",
                tests.join(" || "),
                shell_word(&format!("{reason}, but the image {image} has")),
            ));
        }
        Ok(())
    }

    /// A series' tag names its latest release, so the set must include the end of the series.
    fn tag(&self, allowed: &[(u64, u64)]) -> String {
        let fits = |series: &&str| {
            span(series).is_some_and(|(start, parts)| {
                let end = next(start, parts);
                allowed.iter().any(|(low, high)| *low < end && end <= *high)
            })
        };
        if let Some(series) = self.series.iter().copied().find(fits) {
            return series.to_owned();
        }
        let lowest = allowed.last().map_or(0, |(low, _)| *low);
        let parts = WEIGHTS.map(|weight| (lowest / weight % 1_000).to_string());
        let mut prefixes = (1..3).map(|count| parts[..count].join("."));
        prefixes
            .find(|prefix| fits(&prefix.as_str()))
            .unwrap_or_else(|| parts.join("."))
    }
}

/// Returns the first version that `3.12` or `20.x` matches, and the number of given parts.
fn span(text: &str) -> Option<(u64, usize)> {
    let parts = text.trim_start_matches('v').split('.');
    let (mut start, mut count) = (0, 0);
    for part in parts.take_while(|part| !["x", "X", "*"].contains(part)) {
        let number = part.parse::<u64>().ok().filter(|number| *number < 1_000)?;
        start += number * *WEIGHTS.get(count)?;
        count += 1;
    }
    Some((start, count))
}

/// The first later version that differs in the first `parts` parts.
fn next(version: u64, parts: usize) -> u64 {
    parts.checked_sub(1).map_or(UNBOUNDED, |index| {
        (version / WEIGHTS[index] + 1) * WEIGHTS[index]
    })
}

fn comparison(operator: &str, version: &str) -> Option<VersionSet> {
    let (start, parts) = span(version)?;
    let end = next(start, parts);
    Some(match operator {
        "" | "=" | "==" | "===" => vec![(start, end)],
        "!=" => vec![(0, start), (end, UNBOUNDED)],
        ">=" => vec![(start, UNBOUNDED)],
        ">" => vec![(end, UNBOUNDED)],
        "<" => vec![(0, start)],
        "<=" => vec![(0, end)],
        "^" => vec![(start, next(start, 1))],
        "~" => vec![(start, next(start, parts.min(2)))],
        "~=" => vec![(start, next(start, parts.checked_sub(1)?))],
        _ => return None,
    })
}

fn parse(text: &str) -> Option<VersionSet> {
    if text.len() > REQUEST_BYTES_MAX {
        return None;
    }
    let mut union = Vec::new();
    for alternative in text.split("||") {
        let terms = match alternative.split_once(" - ") {
            Some((low, high)) => format!(">={low} <={high}"),
            None => alternative.replace(',', " "),
        };
        let mut set: VersionSet = vec![(0, UNBOUNDED)];
        let mut words = terms.split_whitespace();
        while let Some(word) = words.next() {
            let version = word.trim_start_matches(['<', '>', '=', '!', '^', '~']);
            let operator = &word[..word.len() - version.len()];
            let term = comparison(
                operator,
                if version.is_empty() {
                    words.next()?
                } else {
                    version
                },
            )?;
            set = set
                .iter()
                .flat_map(|a| term.iter().map(move |b| (a.0.max(b.0), a.1.min(b.1))))
                .filter(|(low, high)| low < high)
                .collect();
        }
        union.extend(set);
    }
    Some(union)
}
