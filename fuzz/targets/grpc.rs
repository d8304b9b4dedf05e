//! Fuzz target for the size estimate of gRPC requests; see [`fuzz::grpc`].
#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    fuzz::grpc(input);
});
