//! Runs `fuzz::targets::log` with libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::targets::log::run(input));
