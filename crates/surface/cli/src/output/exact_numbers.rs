//! Preserves the exact spelling of JSON numbers. A number that parsing would alter, such as `3.10` or one
//! above 64 bits, is carried as a marked string and printed as a number.

use serde_json::{Number, Value};

/// Stands before such a number. Unicode keeps it for use inside of programs.
const MARK: char = '\u{fdd0}';

/// A text that is JSON as a value that has lost nothing.
///
/// # Errors
/// When it is not JSON.
pub fn read(text: &str) -> serde_json::Result<Value> {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(|c: char| c == '"' || c == '-' || c.is_ascii_digit()) {
        let (before, found) = rest.split_at(at);
        let length = match found.starts_with('"') {
            true => string(found),
            false => found.find(|c| !is_of_number(c)).unwrap_or(found.len()),
        };
        let (token, after) = found.split_at(length);
        out.push_str(before);
        match token.starts_with('"')
            || token
                .parse::<Number>()
                .is_ok_and(|n| n.to_string() == token)
        {
            true => out.push_str(token),
            false => out.extend(["\"", MARK.encode_utf8(&mut [0; 4]), token, "\""]),
        }
        rest = after;
    }
    out.push_str(rest);
    serde_json::from_str(&out)
}

/// How long the text in quotes is with which this begins.
fn string(text: &str) -> usize {
    let mut escaped = false;
    let end = text.bytes().skip(1).position(|b| {
        let ends = b == b'"' && !escaped;
        escaped = b == b'\\' && !escaped;
        ends
    });
    end.map_or(text.len(), |end| end + 2)
}

fn is_of_number(c: char) -> bool {
    c.is_ascii_digit() || "+-.eE".contains(c)
}

/// The number that a text stands for.
pub fn number(text: &str) -> Option<&str> {
    let number = text.strip_prefix(MARK)?;
    (!number.is_empty() && number.chars().all(is_of_number)).then_some(number)
}

/// A value as JSON in one line, with its numbers as they were written.
pub fn json(value: &Value) -> String {
    unmarked(&value.to_string())
}

/// JSON with its marked numbers as they were written.
pub fn unmarked(text: &str) -> String {
    let marked = format!("\"{MARK}");
    let mut parts = text.split(&marked);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |out, part| match part.split_once('"') {
        Some((number, rest)) if number.chars().all(is_of_number) => out + number + rest,
        _ => out + "\"" + part,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_number_is_changed() {
        let seed = "243799254704924441050048792905230269161";
        let text = format!(r#"{{"seed":{seed},"a":[3.10,-1e-05,7,0.5],"b":"1.0 \" 2.0"}}"#);
        let value = read(&text).unwrap();
        assert_eq!(json(&value), text);
        assert_eq!(value["seed"].as_str().and_then(number), Some(seed));
        assert!(value["a"][2].is_u64() && value["a"][3].is_f64());
        assert!(read("{\"a\":1.}x").is_err() && read("nul").is_err());
    }
}
