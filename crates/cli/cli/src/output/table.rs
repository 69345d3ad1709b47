//! Table layout: fitted to the width of a terminal, complete when piped. [`super::CliOutput`] does the printing.

use std::collections::BTreeSet;

use super::text;

/// How a column behaves when the table is too wide.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Column {
    /// Never truncated: IDs, states, numbers.
    Whole,
    /// Never truncated, and right-aligned: counts and sizes.
    Right,
    /// Cut with `…` when the table is too wide: names, messages, commands.
    Cut,
    /// Shortened by whole words, so that no value is cut in the middle. The first word always stays.
    Words,
    /// Secondary: shown in full if it fits, otherwise dropped. Earlier columns have priority.
    Extra,
    /// As [`Column::Extra`], aligned to the right.
    ExtraRight,
    /// Never truncated, but dropped if no row has a value.
    IfUsed,
    /// As [`Column::IfUsed`], aligned to the right.
    IfUsedRight,
}

/// Gap between columns.
const GAP: usize = 2;
/// Maximum number of lines in a wrapped cell.
const LINES_MAX: usize = 8;
/// Preferred minimum width of a truncated column.
const CUT_WIDTH_PREFERRED: usize = 8;
/// Secondary columns are dropped before a [`Column::Words`] column gets narrower than this.
const WORDS_WIDTH_PREFERRED: usize = 24;
/// Minimum width of a cut column once all secondary columns are dropped.
const CUT_WIDTH_MIN: usize = 4;

/// Rows under headers. Cells are escaped here, so callers can pass server data unchanged.
#[derive(Clone, Debug)]
pub struct Table {
    columns: Vec<Column>,
    rows: Vec<Vec<String>>,
    headers: bool,
    /// Rows whose last cell wraps instead of being truncated.
    wrapped: BTreeSet<usize>,
    /// Rows whose cells are never cut, whatever their column.
    uncut: BTreeSet<usize>,
}

impl Table {
    /// A table with these headers.
    pub fn new<const N: usize>(columns: [(&str, Column); N]) -> Self {
        Self::with_columns(columns.iter().map(|(name, c)| ((*name).to_owned(), *c)))
    }

    /// Creates a table whose headers are only known at run time.
    pub fn with_columns(columns: impl IntoIterator<Item = (String, Column)>) -> Self {
        let (names, columns): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        // Preserve the case of headers that differ only by case, such as parameters `n` and `N`.
        let has_case_variant =
            |n: &String| names.iter().any(|m| m != n && m.eq_ignore_ascii_case(n));
        let head = names
            .iter()
            .map(|n| match has_case_variant(n) {
                true => text::escape(n).to_string(),
                false => text::escape(n).to_uppercase(),
            })
            .collect();
        Self {
            columns,
            rows: vec![head],
            headers: true,
            wrapped: BTreeSet::new(),
            uncut: BTreeSet::new(),
        }
    }

    /// Creates a headerless name/value table for the fields of one object. Long values wrap.
    pub fn fields() -> Self {
        Self {
            columns: vec![Column::Whole, Column::Cut],
            rows: Vec::new(),
            headers: false,
            wrapped: BTreeSet::new(),
            uncut: BTreeSet::new(),
        }
    }

    /// Adds a row; missing cells are empty, further ones are dropped. An empty cell shows as `-` under headers.
    pub fn row<S: AsRef<str>>(&mut self, cells: impl IntoIterator<Item = S>) {
        let mut row: Vec<String> = cells
            .into_iter()
            .map(|c| text::escape(c.as_ref()))
            .take(self.columns.len())
            .collect();
        row.resize(self.columns.len(), String::new());
        if self.headers {
            for cell in row.iter_mut().filter(|c| c.is_empty()) {
                cell.push('-');
            }
        }
        if !self.headers {
            self.wrapped.insert(self.rows.len());
        }
        self.rows.push(row);
    }

    /// Adds a row whose last cell wraps instead of being truncated, for example a failure reason.
    pub fn row_wrapped<S: AsRef<str>>(&mut self, cells: impl IntoIterator<Item = S>) {
        self.wrapped.insert(self.rows.len());
        self.row(cells);
    }

    /// Adds a row whose cells are never cut.
    pub fn row_uncut<S: AsRef<str>>(&mut self, cells: impl IntoIterator<Item = S>) {
        self.uncut.insert(self.rows.len());
        self.row(cells);
    }

    /// Adds the rows of a table with the same columns.
    pub fn append(&mut self, more: Self) {
        let more = more.without_headers();
        let before = self.rows.len();
        self.wrapped.extend(more.wrapped.iter().map(|n| before + n));
        self.uncut.extend(more.uncut.iter().map(|n| before + n));
        self.rows.extend(more.rows);
    }

    /// Removes the header row, to continue a list whose headers are already printed.
    #[must_use]
    pub fn without_headers(mut self) -> Self {
        if self.headers {
            self.rows.remove(0);
            self.wrapped = self.wrapped.iter().map(|n| n - 1).collect();
            self.uncut = self.uncut.iter().map(|n| n - 1).collect();
            self.headers = false;
        }
        self
    }

    /// Whether it has no rows besides its headers.
    pub fn is_empty(&self) -> bool {
        self.rows.len() <= usize::from(self.headers)
    }

    /// Renders newline-terminated lines, fitted to `width` if given. `colour_of` returns the colour
    /// escape for a non-header cell.
    pub fn render(
        &self,
        width: Option<usize>,
        colour_of: impl Fn(&str) -> Option<&'static str>,
    ) -> String {
        let widths = self.widths(width);
        let mut out = String::new();
        for (n, row) in self.rows.iter().enumerate() {
            let mut line = String::new();
            let mut gap = 0;
            let mut rest = Vec::new();
            let last = widths.iter().rposition(|w| *w > 0);
            let cells = row.iter().zip(&self.columns).zip(&widths).enumerate();
            for (i, ((cell, column), w)) in cells.filter(|(_, (_, w))| **w > 0) {
                let wraps = self.wrapped.contains(&n) && Some(i) == last;
                let cell = match wraps && text::width(cell) > *w {
                    true => {
                        rest = text::lines(cell, *w, LINES_MAX);
                        rest.remove(0)
                    }
                    false if *column == Column::Words => text::fit_words(cell, *w),
                    false => text::fit(cell, *w),
                };
                let pad = w - text::width(&cell);
                let (before, after) = match column {
                    Column::Right | Column::ExtraRight | Column::IfUsedRight => (pad, 0),
                    Column::Whole
                    | Column::Cut
                    | Column::Words
                    | Column::Extra
                    | Column::IfUsed => (0, pad),
                };
                line.extend(std::iter::repeat_n(' ', gap + before));
                match colour_of(&cell).filter(|_| n > 0 || !self.headers) {
                    Some(colour) => line.push_str(&format!("{colour}{cell}\x1b[0m")),
                    None => line.push_str(&cell),
                }
                gap = GAP + after;
            }
            out.push_str(line.trim_end());
            out.push('\n');
            let shown = widths.iter().filter(|w| **w > 0).count();
            let before = widths.iter().sum::<usize>() + GAP * shown.saturating_sub(1);
            let before = before - last.map_or(0, |last| widths[last]);
            for more in rest {
                out.push_str(&" ".repeat(before));
                out.push_str(&more);
                out.push('\n');
            }
        }
        out
    }

    /// The number of columns that are dropped at this terminal width.
    pub fn dropped_columns(&self, width: Option<usize>) -> usize {
        let both = self.widths(None).into_iter().zip(self.widths(width));
        both.filter(|(natural, shown)| *natural > 0 && *shown == 0)
            .count()
    }

    /// The width of each column; 0 for a dropped one. If the essential columns do not fit, the table
    /// exceeds `limit`: a wrapped line is better than a truncated ID or number.
    fn widths(&self, limit: Option<usize>) -> Vec<usize> {
        let mut widths = vec![0; self.columns.len()];
        for row in &self.rows {
            for (w, cell) in widths.iter_mut().zip(row) {
                *w = (*w).max(text::width(cell));
            }
        }
        for (i, column) in self.columns.iter().enumerate() {
            let mut rows = self.rows.iter().skip(usize::from(self.headers));
            if matches!(column, Column::IfUsed | Column::IfUsedRight)
                && rows.all(|row| row[i] == "-")
            {
                widths[i] = 0;
            }
        }
        let Some(limit) = limit else {
            return widths;
        };
        let mut preferred = widths.clone();
        let mut minimum = widths.clone();
        let mut extras = Vec::new();
        for (i, column) in self.columns.iter().enumerate() {
            let floor = match column {
                Column::Whole | Column::Right | Column::IfUsed | Column::IfUsedRight => continue,
                Column::Cut => CUT_WIDTH_PREFERRED,
                Column::Words => WORDS_WIDTH_PREFERRED,
                Column::Extra | Column::ExtraRight => {
                    extras.push(i);
                    preferred[i] = 0;
                    continue;
                }
            };
            minimum[i] = self.minimum_width(i).min(widths[i]);
            preferred[i] = floor.clamp(minimum[i], widths[i]);
        }
        for i in extras {
            preferred[i] = widths[i];
            if total_width(&preferred) > limit {
                (preferred[i], widths[i]) = (0, 0);
            }
        }
        shrink(&mut widths, &preferred, limit);
        shrink(&mut widths, &minimum, limit);
        widths
    }

    /// The narrowest that a [`Column::Cut`] or [`Column::Words`] column may become.
    fn minimum_width(&self, column: usize) -> usize {
        let needed = self.rows.iter().enumerate().map(|(n, row)| {
            let cell = &row[column];
            if self.uncut.contains(&n) {
                text::width(cell)
            } else if self.columns[column] == Column::Words {
                text::width(cell.split(' ').next().unwrap_or_default()) + text::width(" …")
            } else {
                0
            }
        });
        needed.fold(CUT_WIDTH_MIN, usize::max)
    }
}

/// The width of a line, including the gaps between visible columns.
fn total_width(widths: &[usize]) -> usize {
    let shown = widths.iter().filter(|w| **w > 0).count();
    widths.iter().sum::<usize>() + GAP * shown.saturating_sub(1)
}

/// Narrows the widest columns until the line fits or every column is at its floor.
fn shrink(widths: &mut [usize], floors: &[usize], limit: usize) {
    while total_width(widths) > limit {
        let widest = (0..widths.len())
            .filter(|i| widths[*i] > floors[*i])
            .max_by_key(|i| widths[*i]);
        match widest {
            Some(i) => widths[i] -= 1,
            None => return,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Table {
        let mut t = Table::new([
            ("id", Column::Whole),
            ("name", Column::Cut),
            ("state", Column::Whole),
            ("tasks", Column::Right),
            ("message", Column::Cut),
        ]);
        t.row([
            "01k8z3v6m0000000000000000a",
            "digits-learning-rate-and-width",
            "PARTIALLY_COMPLETED",
            "24",
            "2 of 24 beams failed: exit status 1: ValueError: math domain error",
        ]);
        t.row(["01k8z3v6m0000000000000000b", "x", "QUEUED", "1000000", ""]);
        t
    }

    #[test]
    fn only_cut_columns_are_truncated_at_80_columns() {
        let shown = sample().render(Some(80), |_| None);
        assert_eq!(
            shown,
            "ID                          NAME        STATE                  TASKS  MESSAGE\n\
             01k8z3v6m0000000000000000a  digits-le…  PARTIALLY_COMPLETED       24  2 of 24 b…\n\
             01k8z3v6m0000000000000000b  x           QUEUED               1000000  -\n"
        );
        assert!(shown.lines().all(|l| text::width(l) <= 80));
    }

    #[test]
    fn secondary_columns_are_dropped_first() {
        let mut t = Table::new([
            ("id", Column::Whole),
            ("kind", Column::Extra),
            ("name", Column::Cut),
            ("tasks", Column::ExtraRight),
        ]);
        t.row([
            "01k8z3v6m0000000000000000a",
            "array",
            "digits-learning",
            "24",
        ]);
        let at = |w| {
            let shown = t.render(Some(w), |_| None);
            shown.lines().next().unwrap_or_default().to_owned()
        };
        let id = "ID                          ";
        assert_eq!(at(80), format!("{id}KIND   NAME             TASKS"));
        assert_eq!(at(50), format!("{id}KIND   NAME      TASKS"));
        assert_eq!(at(45), format!("{id}KIND   NAME"));
        assert_eq!(at(37), format!("{id}NAME"));
    }

    #[test]
    fn piped_output_is_not_truncated() {
        let shown = sample().render(None, |_| None);
        assert!(shown.contains("ValueError: math domain error"));
        assert!(!shown.contains('…') && !shown.contains('\x1b'));
    }

    #[test]
    fn essential_columns_survive_any_width() {
        for w in 0..90 {
            let shown = sample().render(Some(w), |_| None);
            assert!(
                shown.lines().all(|l| text::width(l) <= w.max(68)),
                "{w}:\n{shown}"
            );
            for whole in [
                "01k8z3v6m0000000000000000a",
                "PARTIALLY_COMPLETED",
                "1000000",
            ] {
                assert!(shown.contains(whole), "{w}:\n{shown}");
            }
        }
    }

    #[test]
    fn hostile_cells_do_not_reach_the_terminal() {
        let mut t = Table::new([("name", Column::Cut)]);
        t.row(["\x1b]0;owned\x07\u{202e}evil\nROW"]);
        let shown = t.render(Some(80), |_| None);
        assert_eq!(shown, "NAME\n\\x1b]0;owned\\x07\\u{202e}evil\\nROW\n");
    }

    #[test]
    fn failure_reasons_wrap_instead_of_truncating() {
        let mut t = Table::new([("task", Column::Right), ("result", Column::Cut)]);
        t.row(["0", "a long result that is cut"]);
        t.row_wrapped(["1", "no such file or directory"]);
        assert_eq!(
            t.render(Some(20), |_| None),
            "TASK  RESULT\n   0  a long result…\n   1  no such file\n      or directory\n"
        );
        let mut t = Table::fields();
        t.row(["why", "no such file"]);
        assert_eq!(t.render(Some(13), |_| None), "why  no such\n     file\n");
    }

    #[test]
    fn colour_changes_no_width() {
        let mut t = Table::new([("a", Column::Whole), ("b", Column::Whole)]);
        t.row(["FAILED", "x"]);
        let uncoloured = t.render(None, |_| None);
        let coloured = t.render(None, |c| (c == "FAILED").then_some("\x1b[31m"));
        assert_eq!(
            coloured.replace("\x1b[31m", "").replace("\x1b[0m", ""),
            uncoloured
        );
    }

    #[test]
    fn values_are_not_cut_in_the_middle() {
        let mut t = Table::new([("best", Column::Words)]);
        t.row(["accuracy=0.9667 at lr=0.003"]);
        assert_eq!(t.render(Some(25), |_| None), "BEST\naccuracy=0.9667 at …\n");
        assert_eq!(t.render(Some(5), |_| None), "BEST\naccuracy=0.9667 …\n");

        let mut t = Table::new([("a", Column::Cut)]);
        t.row(["a long description"]);
        t.row_uncut(["0.001235"]);
        assert_eq!(t.render(Some(5), |_| None), "A\na long …\n0.001235\n");
    }
}
