//! Selects a script's interpreter and handles scripts written on Windows.

use crate::paths;

/// Returns the interpreter command for a script, without the script's path, or `None` if the file
/// can be executed directly. Fails if the interpreter cannot be determined.
#[allow(clippy::result_unit_err, reason = "exported only for tests")]
pub fn interpreter(path: &str, content: &[u8]) -> Result<Option<Vec<String>>, ()> {
    let extension = paths::basename(path).rsplit_once('.').map(|(_, e)| e);
    match extension {
        Some("py") => return Ok(Some(vec!["python3".to_owned()])),
        // Most `.sh` files need bash and say so in their shebang.
        Some("sh") => {
            return Ok(Some(
                parse_shebang(content).unwrap_or_else(|| vec!["sh".to_owned()]),
            ));
        }
        _ => {}
    }
    match content.starts_with(b"#!") || content.starts_with(b"\x7fELF") {
        true => Ok(None),
        false => Err(()),
    }
}

/// Parses a shebang into the program and its argument. Like the kernel, treats the rest of the line as one argument.
fn parse_shebang(content: &[u8]) -> Option<Vec<String>> {
    let line = content.strip_prefix(b"#!")?.split(|b| *b == b'\n').next()?;
    let line = std::str::from_utf8(line).ok()?.trim();
    let (program, argument) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    let words = [program, argument.trim()];
    let words = words.into_iter().filter(|word| !word.is_empty());
    Some(words.map(str::to_owned).collect()).filter(|words: &Vec<String>| !words.is_empty())
}

/// Converts a script that has only CRLF line endings or starts with a byte order mark, which shells
/// and the kernel read as part of the command. Returns `None` if no conversion is needed.
pub fn to_unix_format(path: &str, content: &[u8]) -> Option<Vec<u8>> {
    let text = content.strip_prefix(b"\xef\xbb\xbf").unwrap_or(content);
    if !text.starts_with(b"#!") && !path.ends_with(".sh") {
        return None;
    }
    let newlines = text.iter().filter(|b| **b == b'\n').count();
    let crlf_count = text.windows(2).filter(|pair| pair == b"\r\n").count();
    if newlines == 0 || crlf_count != newlines {
        return (text.len() < content.len()).then(|| text.to_vec());
    }
    let mut out = Vec::with_capacity(text.len());
    for line in text.split_inclusive(|b| *b == b'\n') {
        match line.strip_suffix(b"\r\n") {
            Some(line) => {
                out.extend_from_slice(line);
                out.push(b'\n');
            }
            None => out.extend_from_slice(line),
        }
    }
    Some(out)
}

/// Whether a script has CRLF line endings or a byte order mark that would break it on Linux.
pub fn has_windows_format(path: &str, content: &[u8]) -> bool {
    to_unix_format(path, content).is_some()
}
