//! The value of `--chmod`.

use serde::{Deserialize, Serialize};

/// An octal mode or a symbolic change, as `chmod` accepts them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ModeChange(String);

impl ModeChange {
    /// Parses text such as `755` or `u=rwX,go=rX`.
    pub fn parse(text: &str) -> Option<Self> {
        change(text, 0, false).map(|_| Self(text.to_owned()))
    }

    /// The new permission bits of a file that has `mode`.
    pub fn apply(&self, mode: u32, is_directory: bool) -> u32 {
        let mode = mode & 0o7777;
        change(&self.0, mode, is_directory).unwrap_or(mode)
    }
}

pub(crate) fn octal(text: &str) -> Option<u32> {
    let mode = u32::from_str_radix(text, 8).ok()?;
    (mode <= 0o7777 && !text.starts_with('+')).then_some(mode)
}

fn change(text: &str, mut mode: u32, is_directory: bool) -> Option<u32> {
    const OPERATORS: [char; 3] = ['+', '-', '='];
    if let Some(mode) = octal(text) {
        return Some(mode);
    }
    for clause in text.split(',') {
        let (classes, actions) = clause.split_at(clause.find(OPERATORS)?);
        let mut mask: u32 = if classes.is_empty() { 0o7777 } else { 0 };
        for class in classes.chars() {
            mask |= match class {
                'u' => 0o4700,
                'g' => 0o2070,
                'o' => 0o1007,
                'a' => 0o7777,
                _ => return None,
            };
        }
        for (operator, letters) in actions
            .matches(OPERATORS)
            .zip(actions.split(OPERATORS).skip(1))
        {
            let bits = permission_bits(letters, mode, is_directory)? & mask;
            mode = match operator {
                "+" => mode | bits,
                "-" => mode & !bits,
                _ => (mode & !mask) | bits,
            };
        }
    }
    Some(mode)
}

fn permission_bits(letters: &str, mode: u32, is_directory: bool) -> Option<u32> {
    let mut bits: u32 = 0;
    for letter in letters.chars() {
        bits |= match letter {
            'r' => 0o444,
            'w' => 0o222,
            'X' if !is_directory && mode & 0o111 == 0 => 0,
            'x' | 'X' => 0o111,
            's' => 0o6000,
            't' => 0o1000,
            'u' => ((mode >> 6) & 7) * 0o111,
            'g' => ((mode >> 3) & 7) * 0o111,
            'o' => (mode & 7) * 0o111,
            _ => return None,
        };
    }
    Some(bits)
}
