//! Runs `fuzz::targets::commands` with libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::targets::commands::run(input));
