//! Linux signal names.

/// The names of signals 1 to 31 on x86-64 and AArch64.
const NAMES: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT \
    CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";

/// The real-time signals as glibc and Docker number them.
const RTMIN: i32 = 34;
const RTMAX: i32 = 64;

/// Parses a signal such as `TERM`, `SIGTERM`, `15` or `SIGRTMIN+3`, in either case.
pub fn signal_number(text: &str) -> Option<i32> {
    if let Ok(number) = text.parse::<i32>() {
        return (1..=RTMAX).contains(&number).then_some(number);
    }
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    let offset = |rest: &str, sign: char| -> Option<i32> {
        if rest.is_empty() {
            return Some(0);
        }
        let offset: i32 = rest.strip_prefix(sign)?.parse().ok()?;
        (0..=RTMAX - RTMIN).contains(&offset).then_some(offset)
    };
    if let Some(rest) = name.strip_prefix("RTMIN") {
        return Some(RTMIN + offset(rest, '+')?);
    }
    if let Some(rest) = name.strip_prefix("RTMAX") {
        return Some(RTMAX - offset(rest, '-')?);
    }
    let index = NAMES.split(' ').position(|known| known == name)?;
    i32::try_from(index + 1).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_numbers_are_parsed() {
        let texts = [
            "TERM",
            "sigterm",
            "15",
            "SIGWINCH",
            "SYS",
            "SIGRTMIN+3",
            "RTMAX",
        ];
        assert_eq!(
            texts.map(signal_number),
            [15, 15, 15, 28, 31, 37, 64].map(Some)
        );
    }

    #[test]
    fn unknown_signals_are_refused() {
        for text in [
            "",
            "SIG",
            "0",
            "65",
            "-9",
            "RTMIN+31",
            "RTMIN-1",
            "TERMINATE",
        ] {
            assert_eq!(signal_number(text), None, "{text}");
        }
    }
}
