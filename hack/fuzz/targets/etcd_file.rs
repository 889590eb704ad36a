#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| rkv_fuzzing::etcd_file(data));
