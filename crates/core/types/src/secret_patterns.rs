//! The byte strings by which secrets are recognised in output.

/// Shorter strings are not masked, because they occur in output by chance.
const SECRET_LEN_MIN: usize = 6;

/// Returns each line of the secrets, the keys inside those lines, and their escaped forms.
pub fn secret_patterns(values: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let lines = values.iter().flat_map(|value| {
        value
            .strip_prefix(b"\xef\xbb\xbf")
            .unwrap_or(value)
            .split(|byte| *byte == b'\n')
    });
    let mut patterns: Vec<Vec<u8>> = lines
        .map(<[u8]>::trim_ascii)
        .filter(|line| line.len() >= SECRET_LEN_MIN)
        .map(Vec::from)
        .collect();
    // Keys inside an env or JSON file may be printed on their own.
    let parts = patterns
        .iter()
        .flat_map(|line| line.split(|byte| b"=\"' ".contains(byte)).skip(1));
    let keys = parts
        .filter(|part| part.len() >= 2 * SECRET_LEN_MIN && part.iter().any(u8::is_ascii_digit));
    patterns.extend(Vec::from_iter(keys.map(Vec::from)));
    let texts = patterns.iter().flat_map(|line| str::from_utf8(line));
    patterns.extend(Vec::from_iter(
        texts.flat_map(escaped).map(String::into_bytes),
    ));
    patterns.sort();
    patterns.dedup();
    patterns
}

/// Returns the escaped forms of `text`: JSON, ASCII-only JSON, Python `repr` and URL encodings.
fn escaped(text: &str) -> [String; 7] {
    let quoted = serde_json::Value::from(text).to_string();
    let json = &quoted[1..quoted.len() - 1];
    let in_ascii = json.encode_utf16().map(|unit| match unit {
        0..128 => char::from(unit as u8).to_string(),
        _ => format!("\\u{unit:04x}"),
    });
    // URL libraries differ in which characters they leave unescaped.
    let url_encode = |unescaped: &[u8]| {
        String::from_iter(text.bytes().map(|byte| {
            match byte.is_ascii_alphanumeric()
                || b"-_.~".contains(&byte)
                || unescaped.contains(&byte)
            {
                true => char::from(byte).to_string(),
                false => format!("%{byte:02X}"),
            }
        }))
    };
    [
        json.to_owned(),
        in_ascii.collect(),
        text.replace('\\', "\\\\"),
        url_encode(b""),
        url_encode(b"/"),
        url_encode(b"!'()*"),
        url_encode(b" ").replace(' ', "+"),
    ]
}
