//! The bundled store as a stored machine. The code is in `rkv-kv`, whose own component keeps its state in memory.

rkv_fsm::export_portable!(rkv_kv::StoredStore);
