//! Runs `fuzz::targets::authority` with libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::targets::authority::run(input));
