//! An object with a metric that stands beside other text. It does not count, as it may be a baseline's; and it may be the final score.

use super::find::{SHOWN, begins_object, last_with};
use super::object;

/// The beginning of the last object with a metric and the value there, if it stands beside other text.
pub fn last_beside_text(output: &[u8], metric: &str) -> Option<(String, String)> {
    let output = String::from_utf8_lossy(output);
    let name = metric.rsplit(['.', '/']).next()?;
    let names = ['"', '\''].map(|quote| format!("{name}{quote}:"));
    let at = names.iter().filter_map(|name| output.rfind(name)).max()?;
    // The further lines of an object are indented.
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
    let text = &from[open..open + closed(&from[open..])?];
    let after = from[open + text.len()..].split(['\n', '\r']).next()?;
    if begins_object(line.as_bytes()).is_some() && after.trim().is_empty() {
        return None;
    }
    let value = last_with(object::read(text).ok()?.text.as_bytes(), metric)?;
    let shown = from[..open + text.len() + after.len()]
        .split_whitespace()
        .flat_map(|word| word.chars().chain([' ']));
    Some((
        shown.take(SHOWN).collect::<String>().trim_end().to_owned(),
        value,
    ))
}

/// How long a text that begins with a brace is up to the one that closes it.
fn closed(text: &str) -> Option<usize> {
    let mut open = 0_usize;
    let mut braces = text.match_indices(['{', '}']);
    let last = braces.find(|(_, brace)| {
        open = if *brace == "{" { open + 1 } else { open - 1 };
        open == 0
    });
    last.map(|(at, _)| at + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_last_object_beside_other_text_is_known_and_a_part_of_one_is_not() {
        let value = |output: &str| Some(last_beside_text(output.as_bytes(), "acc")?.1);
        for beside in [
            "Final: {'acc': 2}\n",
            "[\n  {\n    \"acc\": 2\n  }\n]\n",
            "{\"acc\": 2} (best)\nbye\n",
            "{\"acc\": 1}\r\nResults: {\r\n  \"acc\": 2\r\n}\r\n",
        ] {
            assert_eq!(value(beside).as_deref(), Some("2"), "{beside}");
        }
        for own in [
            "x {'acc': 2}\n{'acc': 3}\n",
            "{\n \"test\": {\"acc\": 2}\n}\n",
            "} 'acc': {",
        ] {
            assert_eq!(value(own), None, "{own}");
        }
    }
}
