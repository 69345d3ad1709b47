//! Tests of the `results` module.

use prism_spec::csv_cell;

#[test]
fn formulas_are_marked_as_text() {
    for formula in [
        "=1",
        "\t=1",
        " =A1",
        "+A1",
        "-SUM(A1)",
        "@SUM(A1)",
        "-2+3",
        "--fast",
        "@A1",
        "-inf",
        "\0=1",
        "\u{ff1d}1",
    ] {
        assert_eq!(csv_cell(formula), format!("'{formula}"));
    }
}

#[test]
fn numbers_and_plain_text_are_unchanged() {
    for text in ["+1.5", "-3", "-1e-400", "-3.10", "-", "a=b"] {
        assert_eq!(csv_cell(text), text);
    }
}
