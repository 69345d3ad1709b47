//! Selects a script's interpreter and handles scripts written on Windows.

use crate::paths;

/// What runs a script with this name and content, without the script's path; `None` when it is run as the program that it is, and an
/// error when nothing says how.
#[allow(clippy::result_unit_err, reason = "exported only for tests")]
pub fn runner(path: &str, content: &[u8]) -> Result<Option<Vec<String>>, ()> {
    let ending = paths::basename(path).rsplit_once('.').map(|(_, e)| e);
    match ending {
        Some("py") => return Ok(Some(vec!["python3".to_owned()])),
        // Nearly all of them are written for bash, and say so.
        Some("sh") => {
            return Ok(Some(
                first_line(content).unwrap_or_else(|| vec!["sh".to_owned()]),
            ));
        }
        _ => {}
    }
    match content.starts_with(b"#!") || content.starts_with(b"\x7fELF") {
        true => Ok(None),
        false => Err(()),
    }
}

/// The program that a first line with `#!` names, with its argument, which is one for the kernel.
fn first_line(content: &[u8]) -> Option<Vec<String>> {
    let line = content.strip_prefix(b"#!")?.split(|b| *b == b'\n').next()?;
    let line = std::str::from_utf8(line).ok()?.trim();
    let (program, argument) = line.split_once([' ', '\t']).unwrap_or((line, ""));
    let words = [program, argument.trim()];
    let words = words.into_iter().filter(|word| !word.is_empty());
    Some(words.map(str::to_owned).collect()).filter(|words: &Vec<String>| !words.is_empty())
}

/// The same for Linux, if a shell or the kernel would stumble over it: every line ends as on Windows, or the first begins with a mark of
/// Unicode. What runs it takes these for a part of its words.
pub fn for_linux(path: &str, content: &[u8]) -> Option<Vec<u8>> {
    let text = content.strip_prefix(b"\xef\xbb\xbf").unwrap_or(content);
    if !text.starts_with(b"#!") && !path.ends_with(".sh") {
        return None;
    }
    let ends = text.iter().filter(|b| **b == b'\n').count();
    let windows = text.windows(2).filter(|pair| pair == b"\r\n").count();
    if ends == 0 || windows != ends {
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

/// Whether it is a script that a shell or the kernel would stumble over.
pub fn is_of_windows(path: &str, content: &[u8]) -> bool {
    for_linux(path, content).is_some()
}
