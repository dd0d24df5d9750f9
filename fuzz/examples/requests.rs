//! Runs `fuzz::targets::requests` with libFuzzer.
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::targets::requests::run(input));
