//! Fuzz target for the forwarding pipeline; see [`fuzz::pipeline`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz::pipeline(input));
