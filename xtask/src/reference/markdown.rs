//! Markdown formatting shared by the reference pages.

/// Formats a table followed by a blank line, or nothing if there are no rows.
pub fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let mut body = String::new();
    for row in rows {
        let cells = row.map(|cell| cell.trim().replace('|', "\\|"));
        body += &format!("| {} |\n", cells.join(" | "));
    }
    if body.is_empty() {
        return body;
    }
    format!(
        "| {} |\n{}|\n{body}\n",
        header.join(" | "),
        "|---".repeat(N)
    )
}

/// Formats a code span, or nothing if the text is empty.
pub fn code(text: &str) -> String {
    match text {
        "" => String::new(),
        _ => format!("`{text}`"),
    }
}

/// Escapes characters that Markdown would interpret, except inside code spans.
pub fn escape(text: &str) -> String {
    let mut escaped = String::new();
    let mut in_code = false;
    for c in text.chars() {
        in_code ^= c == '`';
        if !in_code && "<*\\$~".contains(c) {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}

/// Links to a heading on the same page, using GitHub's anchor rules.
pub fn heading_link(heading: &str) -> String {
    let mut anchor = heading.to_lowercase().replace(' ', "-");
    anchor.retain(|c| c.is_alphanumeric() || "-_".contains(c));
    format!("[{heading}](#{anchor})")
}
