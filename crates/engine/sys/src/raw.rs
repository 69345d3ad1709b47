//! System calls that bypass libc, for processes that share memory, and therefore `errno`, with
//! another.

use std::arch::asm;

use crate::process::CLONE_INTO_CGROUP;

#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
compile_error!("prism-sys supports only x86_64 and aarch64");

/// Makes a system call of up to five arguments; a negative answer is an error's number.
///
/// # Safety
/// That of the call.
#[cfg(target_arch = "x86_64")]
pub(crate) unsafe fn call(number: libc::c_long, [a, b, c, d, e]: [usize; 5]) -> isize {
    let answer;
    // SAFETY: the kernel's convention: it preserves all registers but rax, rcx and r11; memory is the caller's affair.
    unsafe {
        asm!(
            "syscall",
            inlateout("rax") number as isize => answer,
            in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d, in("r8") e,
            lateout("rcx") _, lateout("r11") _,
            options(nostack),
        );
    }
    answer
}

/// As above.
///
/// # Safety
/// That of the call.
#[cfg(target_arch = "aarch64")]
pub(crate) unsafe fn call(number: libc::c_long, [a, b, c, d, e]: [usize; 5]) -> isize {
    let answer;
    // SAFETY: the kernel's convention: it preserves all registers but x0; memory is the caller's affair.
    unsafe {
        asm!(
            "svc #0",
            in("x8") number,
            inlateout("x0") a as isize => answer,
            in("x1") b, in("x2") c, in("x3") d, in("x4") e,
            options(nostack),
        );
    }
    answer
}

/// The error that an answer of [`call`] is.
pub(crate) fn failed(answer: isize) -> Option<i32> {
    (answer < 0).then(|| i32::try_from(answer.wrapping_neg()).unwrap_or(libc::EIO))
}

/// Ends this process.
pub(crate) fn exit(code: usize) -> ! {
    loop {
        // SAFETY: touches no memory; never returns.
        unsafe { call(libc::SYS_exit_group, [code, 0, 0, 0, 0]) };
    }
}

/// Makes a process with a stack of its own, on which it calls `then(arg)`. Answers its number, or a negated error.
///
/// # Safety
/// `args` names a stack that is aligned to 16 and, like what `arg` points to, lives for as long as the new process shares
/// memory with this one; `then` is fit for that.
pub(crate) unsafe fn clone_apart(
    args: &libc::clone_args,
    then: extern "C" fn(*const u8) -> !,
    arg: *const u8,
) -> isize {
    let own = std::ptr::from_ref(args) as usize;
    let size = std::mem::size_of::<libc::clone_args>();
    // SAFETY: `clone3` reads `size` bytes of a live record; the rest is the caller's promise.
    let answer = unsafe { clone_to(libc::SYS_clone3, [own, size, 0, 0, 0], then, arg) };
    if failed(answer) != Some(libc::ENOSYS) || args.flags & CLONE_INTO_CGROUP != 0 {
        return answer;
    }
    // Filters of containers refuse it so. The older call takes the end of the stack, and the signal among the flags.
    let word = |n: u64| usize::try_from(n).unwrap_or(0);
    let (flags, top) = (
        word(args.flags | args.exit_signal),
        word(args.stack + args.stack_size),
    );
    let (parent, child) = (word(args.parent_tid), word(args.child_tid));
    #[cfg(target_arch = "x86_64")]
    let words = [flags, top, parent, child, 0];
    #[cfg(target_arch = "aarch64")]
    let words = [flags, top, parent, 0, child];
    // SAFETY: the same process, asked for by the older call.
    unsafe { clone_to(libc::SYS_clone, words, then, arg) }
}

/// One of the calls that make a process, whose new one calls `then(arg)` on the stack that it was given.
///
/// # Safety
/// As [`clone_apart`]; the words are those of the call.
unsafe fn clone_to(
    number: libc::c_long,
    [a, b, c, d, e]: [usize; 5],
    then: extern "C" fn(*const u8) -> !,
    arg: *const u8,
) -> isize {
    let answer: isize;
    // SAFETY: the parent's side is a plain system call. The new process comes back with the new stack pointer and the same
    // registers, makes an end of the frame chain, and calls, never to return.
    #[cfg(target_arch = "x86_64")]
    unsafe {
        asm!(
            "syscall",
            "test rax, rax",
            "jnz 2f",
            "xor ebp, ebp",
            "mov rdi, r12",
            "call r13",
            "ud2",
            "2:",
            inlateout("rax") number as isize => answer,
            in("rdi") a, in("rsi") b, in("rdx") c, in("r10") d, in("r8") e,
            in("r12") arg, in("r13") then,
            lateout("rcx") _, lateout("r11") _,
        );
    }
    // SAFETY: as above.
    #[cfg(target_arch = "aarch64")]
    unsafe {
        asm!(
            "svc #0",
            "cbnz x0, 2f",
            "mov x29, xzr",
            "mov x30, xzr",
            "mov x0, x20",
            "blr x21",
            "brk #1",
            "2:",
            in("x8") number,
            inlateout("x0") a as isize => answer,
            in("x1") b, in("x2") c, in("x3") d, in("x4") e,
            in("x20") arg, in("x21") then,
        );
    }
    answer
}
