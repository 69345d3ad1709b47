//! Controls how the C allocator returns memory to the kernel.

/// Allocations of at least this many bytes get their own mapping, which is unmapped on free.
const MMAP_THRESHOLD: libc::c_int = 1 << 20;
/// Free bytes at the top of the heap above which the heap is trimmed.
const TRIM_THRESHOLD: libc::c_int = 1 << 20;

/// Configures glibc to return freed memory to the kernel promptly. By default, one large allocation
/// raises the mmap threshold, so later ones stay in the heap. Call once, before starting threads.
/// Does nothing with other C libraries.
pub fn tune_allocator() {
    #[cfg(target_env = "gnu")]
    {
        // Use one arena per CPU, so that memory freed by one thread is available to others.
        let cores = std::thread::available_parallelism().map_or(2, std::num::NonZero::get);
        let arenas = libc::c_int::try_from(cores.max(2)).unwrap_or(libc::c_int::MAX);
        // SAFETY: mallopt takes integers and touches nothing of the caller's; it is thread-safe in glibc.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, MMAP_THRESHOLD);
            libc::mallopt(libc::M_TRIM_THRESHOLD, TRIM_THRESHOLD);
            libc::mallopt(libc::M_ARENA_MAX, arenas);
        }
    }
    #[cfg(not(target_env = "gnu"))]
    let _ = (MMAP_THRESHOLD, TRIM_THRESHOLD);
}

/// Returns free pages to the kernel, including those in the middle of the heaps. Useful after
/// freeing many long-lived allocations.
pub fn trim_heap() {
    #[cfg(target_env = "gnu")]
    // SAFETY: malloc_trim takes an integer and touches only free chunks. It is thread-safe in glibc.
    unsafe {
        libc::malloc_trim(0);
    }
}
