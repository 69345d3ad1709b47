//! The columns of a map job whose input is a CSV or TSV file. Each row is stored as one
//! comma-separated record in the job's [`crate::Lines`], and the header in [`crate::Project::columns`].

mod header;
mod read;
mod records;

pub(crate) use header::{check_columns, check_placeholders, find_column, placeholder_names};
pub use read::{MapTable, TableError, looks_like_table};
pub(crate) use records::parse_row;

use crate::expand::{TaskCommand, fill_command_as};
use crate::placeholder::fill;
use crate::shell_line::ValueQuoting;
use crate::{JobSpec, Work};

impl JobSpec {
    /// Returns each column's name and value for the task at `index`, if the job maps over a table.
    pub fn row_of(&self, index: u32) -> Option<Vec<(&str, String)>> {
        let columns = &self.project.columns;
        match &self.work {
            Work::Map { lines, .. } if !columns.is_empty() => {
                let values = parse_row(lines.get(usize::try_from(index).ok()?)?).ok()?;
                Some(columns.iter().map(String::as_str).zip(values).collect())
            }
            _ => None,
        }
    }

    /// Builds the task for one row. A column overrides the built-in placeholder of the same name.
    pub(crate) fn row_task(
        &self,
        command: &[String],
        index: u32,
        line: &str,
    ) -> Option<TaskCommand<'_>> {
        let row = self.row_of(index)?;
        let value = |name: &str| match (find_column(&self.project.columns, name), name) {
            (Some(column), _) => row.get(column).map(|(_, value)| value.clone()),
            (None, "index") => Some(index.to_string()),
            (None, "item") => Some(line.to_owned()),
            (None, _) => None,
        };
        let mut task = self.base_task(fill_command_as(command, true, ValueQuoting::Exact, value));
        for (name, text) in self.env.iter().filter(|(_, text)| text.contains('{')) {
            task.env.set(name, fill(text, false, value));
        }
        for (position, (name, value)) in row.iter().enumerate() {
            task.env.set(&header::variable(name, position), value);
        }
        task.env.set("PRISM_MAP_ITEM", line);
        Some(task)
    }
}
