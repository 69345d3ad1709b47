//! Tokens that identify epoll event sources.

use std::os::fd::BorrowedFd;

use rustix::event::epoll;

/// What an epoll event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Token {
    /// A daemon connects.
    Listener,
    /// A child ended.
    Signals,
    /// A child has told something.
    Wake,
    /// A daemon says something.
    Peer(usize),
    /// A run's stream brings something.
    Stream(usize, usize),
    /// A run takes input.
    Input(usize),
    /// A run's terminal comes.
    Terminal(usize),
    /// A plain run's program begins.
    Beginning(usize),
    /// First processes tell of their programs.
    News,
    /// A lease ends.
    Lease,
    /// Output that nobody hears comes.
    Unheard(usize),
}

impl Token {
    /// As the kernel keeps it.
    pub fn pack(self) -> u64 {
        let (kind, n, m) = match self {
            Self::Listener => (0, 0, 0),
            Self::Signals => (1, 0, 0),
            Self::Wake => (2, 0, 0),
            Self::Peer(n) => (3, n, 0),
            Self::Stream(n, m) => (4, n, m),
            Self::Input(n) => (5, n, 0),
            Self::Terminal(n) => (6, n, 0),
            Self::Beginning(n) => (7, n, 0),
            Self::News => (8, 0, 0),
            Self::Lease => (9, 0, 0),
            Self::Unheard(n) => (10, n, 0),
        };
        kind | (m as u64) << 8 | (n as u64) << 16
    }

    /// As it was.
    pub fn unpack(packed: u64) -> Self {
        let n = usize::try_from(packed >> 16).expect("an index fits");
        let m = usize::try_from(packed >> 8 & 0xff).expect("eight bits fit");
        match packed & 0xff {
            0 => Self::Listener,
            1 => Self::Signals,
            2 => Self::Wake,
            3 => Self::Peer(n),
            4 => Self::Stream(n, m),
            5 => Self::Input(n),
            6 => Self::Terminal(n),
            7 => Self::Beginning(n),
            9 => Self::Lease,
            10 => Self::Unheard(n),
            _ => Self::News,
        }
    }
}

/// Adds a descriptor to an epoll. A failure would be of memory; then its run ends without its output.
pub fn watch(epoll: BorrowedFd<'_>, fd: BorrowedFd<'_>, token: Token, on: epoll::EventFlags) {
    let data = epoll::EventData::new_u64(token.pack());
    if epoll::add(epoll, fd, data, on).is_err() {
        let _ = epoll::modify(epoll, fd, data, on);
    }
}

/// Takes a descriptor out of an epoll. Needed before closing it: a child on its way up holds a copy for a moment.
pub fn unwatch(epoll: BorrowedFd<'_>, fd: BorrowedFd<'_>) {
    let _ = epoll::delete(epoll, fd);
}

#[cfg(test)]
mod tests {
    use super::Token;

    #[test]
    fn tokens_come_back() {
        for token in [
            Token::Listener,
            Token::Signals,
            Token::Wake,
            Token::Peer(7),
            Token::Stream(70_000, 1),
            Token::Input(3),
            Token::Terminal(9),
            Token::Beginning(10),
            Token::News,
            Token::Lease,
            Token::Unheard(5),
        ] {
            assert_eq!(Token::unpack(token.pack()), token);
        }
    }
}
