//! Types of unquoted scalars. Compose reads YAML 1.2, plus the number forms of YAML 1.1.

use crate::NodeValue;

pub(super) fn resolve(text: &str) -> NodeValue {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => NodeValue::Null,
        "true" | "True" | "TRUE" => true.into(),
        "false" | "False" | "FALSE" => false.into(),
        _ => number(text).unwrap_or_else(|| text.into()),
    }
}

fn number(text: &str) -> Option<NodeValue> {
    if !text.starts_with(|c| matches!(c, '0'..='9' | '+' | '-' | '.')) {
        return None;
    }
    let plain = text.replace('_', "").to_ascii_lowercase();
    let unsigned = plain.strip_prefix(['+', '-']).unwrap_or(&plain);
    let (radix, digits) = [("0x", 16), ("0o", 8), ("0b", 2), ("0", 8)]
        .into_iter()
        .find_map(|(prefix, radix)| Some((radix, unsigned.strip_prefix(prefix)?)))
        .filter(|_| unsigned != "0")
        .unwrap_or((10, unsigned));
    if let Ok(magnitude) = u64::from_str_radix(digits, radix)
        && !digits.starts_with('+')
    {
        let value = i128::from(magnitude) * if plain.starts_with('-') { -1 } else { 1 };
        return Some(
            i64::try_from(value).map_or_else(|_| value.to_string().into(), NodeValue::Int),
        );
    }
    plain
        .parse()
        .ok()
        .filter(|value: &f64| value.is_finite())
        .map(NodeValue::Float)
}
