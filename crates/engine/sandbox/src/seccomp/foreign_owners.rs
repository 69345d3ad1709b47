//! An additional filter for build steps, which passes a `chown` to an ID outside the sandbox's range
//! to the supervisor. It relies on the main filter to block other ABIs.

use prism_sys::filter::Instruction;

use super::{
    Action, JUMP_AT_LEAST, JUMP_EQUAL, LOAD, RETURN, action_block, instruction, load_argument,
};
use crate::slots::IDS_PER_SLOT;

/// The calls, and the position of the user. The group follows it.
const CHOWN_CALLS: &[(libc::c_long, u32)] = &[
    (libc::SYS_fchown, 1),
    (libc::SYS_fchownat, 2),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chown, 1),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_lchown, 1),
];

/// The ID that means "keep the current one".
const UNCHANGED: u32 = u32::MAX;

/// The filter, ready for [`prism_sys::filter::load_with_listener`].
pub fn program() -> Vec<Instruction> {
    let mut out = vec![instruction(LOAD, 0, 0, 0)];
    for &(number, user) in CHOWN_CALLS {
        let mut block = Vec::new();
        for argument in [user, user + 1] {
            block.extend([
                load_argument(argument),
                instruction(JUMP_EQUAL, 2, 0, UNCHANGED),
                instruction(JUMP_AT_LEAST, 0, 1, IDS_PER_SLOT),
                instruction(RETURN, 0, 0, libc::SECCOMP_RET_USER_NOTIF),
            ]);
        }
        block.extend(action_block(Action::Allow));
        let number = u32::try_from(number).expect("system call numbers are small and positive");
        let skip = u8::try_from(block.len()).expect("a block is shorter than a jump");
        out.push(instruction(JUMP_EQUAL, 0, skip, number));
        out.extend(block);
    }
    out.extend(action_block(Action::Allow));
    out
}
