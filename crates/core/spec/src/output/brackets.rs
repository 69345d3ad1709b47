//! Scans backwards from the end of a JSON value to its opening bracket, across lines.

/// Unmatched JSON-like text longer than this many bytes is treated as the tail of a truncated value.
const TRUNCATION_THRESHOLD: usize = 4_096;

/// The location of the bracket that matches the text's final bracket.
pub(super) enum OpeningBracket {
    /// At this byte offset.
    At(usize),
    /// Before the start of the text.
    Before,
}

/// Finds the matching opening bracket, deducting scanned bytes from `budget`. Returns `None` if the
/// text is not JSON or the budget runs out.
pub(super) fn find_opening_bracket(text: &[u8], budget: &mut usize) -> Option<OpeningBracket> {
    text.last().filter(|last| b"]}".contains(last))?;
    let (mut depth, mut in_string) = (0_usize, false);
    for (at, byte) in text.iter().enumerate().rev() {
        *budget = budget.checked_sub(1)?;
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
    (text.len() > TRUNCATION_THRESHOLD).then_some(OpeningBracket::Before)
}
