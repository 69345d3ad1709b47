//! Compose accepts a quoted string that continues in the column of its key; YAML 1.2 does not.

use granit_parser::{ErrorKind, Options, Parser};

use crate::SourceLocation;
use crate::budget::LoadState;
use crate::error::Result;

/// Indents such lines, which changes neither values nor line numbers.
///
/// Returns `None` if the text stays invalid. The cause may then be a missing quote, which the
/// first error locates best.
pub(super) fn indent_quoted_lines(
    file: &str,
    text: &str,
    options: &Options,
    state: &mut LoadState,
) -> Result<Option<String>> {
    let mut text = text.to_owned();
    loop {
        let error =
            Parser::new_from_str_with_options(&text, options.clone()).find_map(|event| event.err());
        let line = match error {
            None => return Ok(Some(text)),
            Some(error) if *error.kind() == ErrorKind::InvalidQuotedScalarIndent => {
                error.marker().line()
            }
            Some(_) => return Ok(None),
        };
        state.charge(
            8 * text.len(),
            &SourceLocation::whole_file(file).with_line(line),
        )?;
        let before = text.split_inclusive('\n').take(line.saturating_sub(1));
        text.insert(before.map(str::len).sum(), ' ');
    }
}
