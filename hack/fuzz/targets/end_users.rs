#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| rkv_fuzzing::end_users(data));
