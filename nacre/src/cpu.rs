//! Refuses a CPU below x86-64-v2 with a message, where the program would die of SIGILL.

use std::arch::x86_64::__cpuid;

/// SSE3, SSSE3, CMPXCHG16B, SSE4.1, SSE4.2 and POPCNT, in ECX of CPUID leaf 1.
const REQUIRED: u32 = 1 | 1 << 9 | 1 << 13 | 1 << 19 | 1 << 20 | 1 << 23;
const MESSAGE: &str = "nacre: this CPU lacks x86-64-v2 (SSE4.2 and POPCNT), which Nacre needs. \
    In a virtual machine, choose the CPU type 'host' or 'x86-64-v2' instead of 'qemu64' or 'kvm64'.\n";

/// Runs before the constructors of RocksDB and the allocator, which use these instructions too.
// SAFETY: the section holds pointers to functions, which the loader calls once.
#[allow(unsafe_code)]
#[used]
#[unsafe(link_section = ".preinit_array")]
static CHECK: extern "C" fn() = check;

#[allow(unsafe_code)]
extern "C" fn check() {
    if __cpuid(1).ecx & REQUIRED != REQUIRED {
        // SAFETY: the buffer is a constant of that length, and neither call needs an initialized
        // C library.
        unsafe {
            libc::write(libc::STDERR_FILENO, MESSAGE.as_ptr().cast(), MESSAGE.len());
            libc::_exit(1);
        }
    }
}
