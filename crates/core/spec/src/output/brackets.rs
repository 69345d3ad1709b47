//! Scans backwards from the end of a JSON value to its opening bracket, across lines.

/// So much that looks like JSON up to the first byte is the end of something longer.
const LONG: usize = 4_096;

/// What the last bracket of a text belongs to.
pub(super) enum OpeningBracket {
    /// That at this place.
    At(usize),
    /// One before the text.
    Before,
}

/// None if that is no JSON, or takes more than the bytes that are `left` to go over.
pub(super) fn opening(text: &[u8], left: &mut usize) -> Option<OpeningBracket> {
    text.last().filter(|last| b"]}".contains(last))?;
    let (mut depth, mut in_string) = (0_usize, false);
    for (at, byte) in text.iter().enumerate().rev() {
        *left = left.checked_sub(1)?;
        match byte {
            b'"' => {
                let slashes = text[..at].iter().rev().take_while(|b| **b == b'\\');
                in_string ^= slashes.count().is_multiple_of(2);
            }
            b'\n' if in_string => return None,
            _ if in_string => {}
            b']' | b'}' => depth += 1,
            b'[' | b'{' if depth == 1 => return Some(OpeningBracket::At(at)),
            b'[' | b'{' => depth -= 1,
            _ if b" \t\r\n,:0123456789+-.E true false null NaN Infinity".contains(byte) => {}
            _ => return None,
        }
    }
    (text.len() > LONG).then_some(OpeningBracket::Before)
}
