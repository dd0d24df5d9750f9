//! Runs a thread of another process one instruction at a time, and notes where it writes.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use anyhow::{Context as _, Result, ensure};
use iced_x86::{
    Decoder, DecoderOptions, InstructionInfoFactory, Mnemonic, OpAccess, Register, UsedMemory,
};
use nix::libc::{self, user_regs_struct};
use nix::sys::ptrace;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use tokio::sync::oneshot;

use super::MemoryWrite;

struct Decoded {
    mnemonic: Mnemonic,
    written: Vec<UsedMemory>,
}

/// Follows a thread until it has written to a socket, and is about to sleep.
pub(super) fn trace_response(
    thread: i32,
    attached: oneshot::Sender<()>,
) -> Result<Vec<MemoryWrite>> {
    let thread = Pid::from_raw(thread);
    ptrace::seize(thread, ptrace::Options::empty()).context("attach to the server")?;
    ptrace::interrupt(thread)?;
    wait_for_stop(thread)?;
    let _ = attached.send(());

    let mut instructions = HashMap::new();
    let mut writes = Vec::new();
    let mut has_responded = false;
    loop {
        let registers = ptrace::getregs(thread)?;
        let Decoded { mnemonic, written } = match instructions.entry(registers.rip) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(new) => new.insert(decode(thread, registers.rip)?),
        };

        // `r10` has the timeout of the wait.
        match (*mnemonic == Mnemonic::Syscall).then_some(registers.rax.cast_signed()) {
            Some(libc::SYS_sendto) => has_responded = true,
            Some(libc::SYS_epoll_wait | libc::SYS_epoll_pwait)
                if has_responded && registers.r10 != 0 =>
            {
                ptrace::detach(thread, None)?;
                return Ok(writes);
            }
            _ => {}
        }

        for memory in written {
            let address = memory.virtual_address(0, |register, _, _| value(&registers, register));
            writes.push(MemoryWrite {
                instruction: registers.rip,
                word: address.context("an address depends on a vector register")? & !7,
                may_lock: *mnemonic == Mnemonic::Cmpxchg,
            });
        }

        ptrace::step(thread, None)?;
        wait_for_stop(thread)?;
    }
}

fn wait_for_stop(thread: Pid) -> Result<()> {
    let status = waitpid(thread, Some(WaitPidFlag::__WALL))?;
    ensure!(matches!(status, WaitStatus::Stopped(..) | WaitStatus::PtraceEvent(..)), "{status:?}");
    Ok(())
}

fn decode(thread: Pid, address: u64) -> Result<Decoded> {
    let read = |address: u64| ptrace::read(thread, address as ptrace::AddressType);
    let bytes = [read(address)?, read(address + 8).unwrap_or(0)].map(i64::to_le_bytes);
    let instruction =
        Decoder::with_ip(64, bytes.as_flattened(), address, DecoderOptions::NONE).decode();

    let mut written = InstructionInfoFactory::new().info(&instruction).used_memory().to_vec();
    written.retain(|memory| {
        let only_reads =
            matches!(memory.access(), OpAccess::Read | OpAccess::CondRead | OpAccess::NoMemAccess);
        !only_reads && memory.base() != Register::RSP
    });
    Ok(Decoded { mnemonic: instruction.mnemonic(), written })
}

fn value(registers: &user_regs_struct, register: Register) -> Option<u64> {
    let &user_regs_struct { rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, .. } = registers;
    let &user_regs_struct { r8, r9, r10, r11, r12, r13, r14, r15, fs_base, .. } = registers;
    let general = [rax, rcx, rdx, rbx, rsp, rbp, rsi, rdi, r8, r9, r10, r11, r12, r13, r14, r15];

    match register {
        Register::FS => Some(fs_base),
        _ if register.is_segment_register() => Some(0),
        _ => register.is_gpr().then(|| general[register.full_register().number()]),
    }
}
