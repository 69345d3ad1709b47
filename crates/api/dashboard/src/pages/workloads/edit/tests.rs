//! Tests which variables a submitted form changes.

use super::draft::{Draft, digest};
use super::forms::variables;
use crate::FormData;

/// A form whose variable `KEY` started as `original`, with these fields.
fn draft(original: &str, fields: &[(&str, &str)]) -> Draft {
    let form = FormData::default().with("was.env.KEY", Some(digest(original)));
    let add = |form: FormData, (name, value): &(&str, &str)| form.with(name, Some(value));
    Draft::new(fields.iter().fold(form, add))
}

#[test]
fn line_endings_from_the_browser_are_no_edit() {
    for original in ["a\nb\n", "a\r\nb\r\n", "a\rb\n"] {
        let draft = draft(original, &[("env.KEY", "a\r\nb\r\n")]);
        assert!(variables(&draft).unwrap().is_empty(), "{original:?}");
    }
}

#[test]
fn an_edited_value_keeps_its_spaces_and_gets_unix_newlines() {
    let changed = variables(&draft("a", &[("env.KEY", " a\r\nb ")])).unwrap();
    assert_eq!(changed["KEY"], " a\nb ");
}

#[test]
fn a_new_variable_cannot_replace_one_of_the_form() {
    let draft = draft("a", &[("env.KEY", "a"), ("new_name.0", "KEY")]);
    assert!(variables(&draft).is_err());
}

#[test]
fn after_a_conflict_only_edited_fields_keep_their_text() {
    let shown = |typed| {
        draft("old", &[("env.KEY", typed)])
            .track("env.KEY", "theirs")
            .value
    };
    assert_eq!([shown("old"), shown("mine")], ["theirs", "mine"]);
}
