//! Validates query parameters against the route table, rejecting unknown names, invalid values and
//! duplicates.

use std::ops::RangeInclusive;
use std::time::Duration;

use prism_api::{Op, Param, ParamKind, Route};
use prism_types::{FailureCause, nearest, parse_duration};

use crate::handler::api_error::{ApiError, ApiResult};

/// Maximum length of a query string, in bytes.
const QUERY_MAX: usize = 16 << 10;
/// Maximum number of query parameters.
const PARAMS_MAX: usize = 64;

/// Validated query parameters.
#[derive(Clone, Debug, Default)]
pub struct Query(Vec<(&'static str, String)>);

impl Query {
    pub(crate) fn parse(route: &Route, text: Option<&str>) -> ApiResult<Self> {
        let text = text.unwrap_or_default();
        if text.len() > QUERY_MAX {
            return Err(ApiError::invalid(format!(
                "the query string is {} bytes long; the limit is {QUERY_MAX}",
                text.len()
            )));
        }
        let mut found: Vec<(&'static str, String)> = Vec::new();
        for pair in text.split('&').filter(|p| !p.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name)?;
            let param = find_param(route, &name)?;
            let value = decode(value)?;
            if value.is_empty() && param.kind == ParamKind::Cursor {
                continue;
            }
            let may_repeat = may_repeat(param);
            // An empty value does not mean "no filter": a script with an unset variable would match everything.
            if may_repeat && value.is_empty() {
                return Err(invalid_param(
                    param.name,
                    "is empty; give it a value, or leave it out",
                ));
            }
            let value = validate_value(param, pair.contains('='), value)?;
            if !may_repeat && found.iter().any(|(n, _)| *n == param.name) {
                return Err(invalid_param(
                    param.name,
                    if matches!(param.name, "tasks" | "indexes") {
                        "is given twice; separate multiple values with commas"
                    } else {
                        "is given twice"
                    },
                ));
            }
            if found.len() == PARAMS_MAX {
                return Err(ApiError::invalid(format!(
                    "more than {PARAMS_MAX} query parameters"
                )));
            }
            found.push((param.name, value));
        }
        Ok(Self(found))
    }

    /// Returns `access_token` if the route accepts it. It is read separately because authentication
    /// precedes query validation.
    pub(crate) fn token(route: &Route, text: Option<&str>) -> Option<String> {
        let token = text?
            .split('&')
            .find_map(|pair| pair.strip_prefix("access_token="));
        decode(token.filter(|_| route.has_events())?).ok()
    }

    /// Returns a canonical form that does not depend on parameter order.
    pub(crate) fn canonical(&self) -> String {
        let mut all = Vec::from_iter(&self.0);
        all.sort();
        serde_json::json!(all).to_string()
    }

    /// All names and values, in the order given.
    pub fn pairs(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().map(|(name, value)| (*name, value.as_str()))
    }

    pub(crate) fn set(&mut self, name: &'static str, value: impl ToString) {
        self.0.retain(|(existing, _)| *existing != name);
        self.0.push((name, value.to_string()));
    }

    /// Returns all values of a repeated or comma-separated parameter.
    pub(crate) fn words<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.values(name)
            .flat_map(|all| all.split(','))
            .map(str::trim)
    }

    /// Whether `state` matches the state filter.
    pub fn matches_state(&self, state: &str) -> bool {
        self.text("state").is_none() || self.words("state").any(|wanted| wanted == state)
    }

    /// A parameter's text.
    pub fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(n, _)| *n == name).map(|(_, v)| &**v)
    }

    /// Every value of a parameter that may be repeated.
    pub(crate) fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.0
            .iter()
            .filter(move |(n, _)| *n == name)
            .map(|(_, v)| &**v)
    }

    /// A number (checked when it was parsed).
    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    /// A duration (checked when it was parsed).
    pub fn duration(&self, name: &str) -> Option<Duration> {
        let time = parse_duration(self.text(name)?).ok()?;
        Some(Duration::from_millis(time.0))
    }

    /// A flag; `None` when it is not given.
    pub fn optional_flag(&self, name: &str) -> Option<bool> {
        self.text(name).map(|v| v == "true")
    }

    /// A flag that is off unless given.
    pub fn flag(&self, name: &str) -> bool {
        self.optional_flag(name).unwrap_or(false)
    }
}

/// Validates a query string against a route, for tools and tests.
///
/// # Errors
/// Returns the message that the request would be rejected with.
pub fn check_query(route: &Route, text: &str) -> Result<(), String> {
    let read = Query::parse(route, Some(text));
    read.map(drop).map_err(|error| error.rejection.message)
}

fn may_repeat(param: &Param) -> bool {
    matches!(param.kind, ParamKind::Texts | ParamKind::Choices(_))
}

fn find_param<'a>(route: &'a Route, name: &str) -> ApiResult<&'a Param> {
    // Some clients add brackets to the name of a list.
    let is_named = |param: &&Param| {
        param.name == name || may_repeat(param) && name.strip_suffix("[]") == Some(param.name)
    };
    if let Some(param) = route.query.iter().find(is_named) {
        return Ok(param);
    }
    let name: String = name.chars().take(40).collect();
    let names: Vec<&str> = route.query.iter().map(|p| p.name).collect();
    let suggestion = nearest(&name, names.iter().copied());
    let hint = match suggestion {
        Some(suggestion) => format!("; did you mean {suggestion}"),
        None if route.op == Op::SweepResults => {
            "; GET /api/v1/jobs/ID/results also works for sweeps, and accepts state and follow"
                .to_owned()
        }
        None if route.op == Op::ExecEvents => {
            "; the exec's /output takes offset and format".to_owned()
        }
        None if names.is_empty() => "; this route takes none".to_owned(),
        None => format!("; this route takes {}", names.join(", ")),
    };
    let error = ApiError::invalid(format!("unknown query parameter {name:?}{hint}"))
        .with_cause(FailureCause::UnknownParameter);
    Err(match suggestion {
        Some(suggestion) => error.detail("nearest", suggestion),
        None => error,
    }
    .detail("field", name))
}

fn validate_value(param: &Param, has_value: bool, value: String) -> ApiResult<String> {
    let shown: String = value.chars().take(40).collect();
    let expected =
        |what: &str| invalid_param(param.name, &format!("is {shown:?}; expected {what}"));
    match param.kind {
        _ if value.contains('\0') => Err(invalid_param(param.name, "has a NUL character")),
        ParamKind::Time => parse_time(&value).map(|ms| ms.to_string()).ok_or_else(|| {
            expected(
                "a time with its zone such as 2026-01-31T12:00:00Z, a date, or Unix milliseconds",
            )
        }),
        ParamKind::Name => match value.parse::<prism_types::Name>() {
            Ok(_) => Ok(value),
            Err(why) => {
                let message = format!("query parameter {}: {why}", param.name);
                Err(ApiError::invalid(message).detail("field", param.name))
            }
        },
        ParamKind::Integer(max) => parse_number(param, &value, 0..=max).map(|_| value),
        ParamKind::Positive => parse_number(param, &value, 1..=u32::MAX.into()).map(|_| value),
        ParamKind::PageSize(max) => match value.parse::<u64>() {
            Ok(size) if size > max.into() => Ok(max.to_string()),
            _ => parse_number(param, &value, 1..=max.into()).map(|_| value),
        },
        ParamKind::Duration(max) => match parse_duration(&value) {
            Ok(time) if time.0 <= max * 1_000 => Ok(value),
            _ => Err(expected(&format!(
                "a time such as 30s or 500ms, at most {max}s"
            ))),
        },
        ParamKind::Flag => match value.to_ascii_lowercase().as_str() {
            "true" | "1" => Ok("true".to_owned()),
            "" if !has_value => Ok("true".to_owned()),
            "false" | "0" => Ok("false".to_owned()),
            _ => Err(expected("true or false")),
        },
        ParamKind::Choice(words) => parse_choice(param, words, &value).map(str::to_owned),
        ParamKind::Choices(words) => {
            let all = value
                .split(',')
                .map(|word| parse_choice(param, words, word.trim()));
            Ok(all.collect::<ApiResult<Vec<_>>>()?.join(","))
        }
        ParamKind::Text | ParamKind::Texts | ParamKind::Cursor => Ok(value),
    }
}

fn parse_number(param: &Param, text: &str, range: RangeInclusive<u64>) -> ApiResult<u64> {
    let is_plain = text.bytes().all(|b| b.is_ascii_digit());
    let parsed = text.parse().ok().filter(|n| is_plain && range.contains(n));
    parsed.ok_or_else(|| {
        let (shown, (min, max)) = (String::from_iter(text.chars().take(40)), range.into_inner());
        let problem = format!("is {shown:?}; expected a whole number from {min} to {max}");
        invalid_param(param.name, &problem)
    })
}

fn parse_choice(param: &Param, words: &[&'static str], input: &str) -> ApiResult<&'static str> {
    let found = words
        .iter()
        .copied()
        .find(|word| word.eq_ignore_ascii_case(input));
    found.ok_or_else(|| {
        let suggestion = [input.to_uppercase(), input.to_lowercase()]
            .iter()
            .find_map(|input| nearest(input, words.iter().copied()));
        let shown: String = input.chars().take(40).collect();
        invalid_param(
            param.name,
            &format!("is {shown:?}; expected {}", words.join(", ")),
        )
        .nearest(suggestion)
    })
}

/// Parses a time into Unix milliseconds. Rejects numbers that fall before 1973, which are probably seconds.
fn parse_time(text: &str) -> Option<u64> {
    if let Ok(ms) = text.parse::<u64>() {
        return (ms == 0 || (100_000_000_000..100_000_000_000_000).contains(&ms)).then_some(ms);
    }
    // The `+` of a UTC offset decodes to a space unless it is escaped.
    let with_plus = text
        .rsplit_once(' ')
        .map(|(time, zone)| format!("{time}+{zone}"));
    let forms = [text.to_owned(), format!("{text}T00:00Z")]
        .into_iter()
        .chain(with_plus);
    forms
        .flat_map(|form| form.parse::<jiff::Timestamp>())
        .map(|at| u64::try_from(at.as_millisecond()).unwrap_or(0))
        .next()
}

fn invalid_param(name: &str, problem: &str) -> ApiError {
    ApiError::invalid(format!("query parameter {name} {problem}")).detail("field", name)
}

/// Undoes percent-encoding and `+`.
fn decode(text: &str) -> ApiResult<String> {
    let bytes = text.as_bytes();
    let mut out = Vec::with_capacity(bytes.len());
    let mut i = 0;
    while let Some(byte) = bytes.get(i) {
        match byte {
            b'+' => out.push(b' '),
            b'%' => {
                let digits = text
                    .get(i + 1..i + 3)
                    .filter(|d| d.bytes().all(|b| b.is_ascii_hexdigit()));
                let value = digits.and_then(|d| u8::from_str_radix(d, 16).ok());
                out.push(value.ok_or_else(|| {
                    ApiError::invalid(
                        "the query has a % that is not followed by two hexadecimal digits",
                    )
                })?);
                i += 2;
            }
            other => out.push(*other),
        }
        i += 1;
    }
    String::from_utf8(out).map_err(|_| ApiError::invalid("the query is not UTF-8"))
}
