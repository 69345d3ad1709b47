//! Tests of the `results` module.

use prism_spec::csv_cell;

#[test]
fn formulas_are_marked_as_text() {
    for formula in ["=1", "\t=1", " =A1", "+A1", "-SUM(A1)", "@SUM(A1)"] {
        assert_eq!(csv_cell(formula), format!("'{formula}"));
    }
}

#[test]
fn numbers_and_flags_are_unchanged() {
    for text in ["+1.5", "-3", "--fast", "a=b"] {
        assert_eq!(csv_cell(text), text);
    }
}
