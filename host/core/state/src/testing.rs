//! Helpers for tests with the guests `rkv-rows` and `rkv-rows-stored`.

use rkv_guest_tools::{guest, link_compiled};
use rkv_types::Limits;
use rkv_wasm::{Context, Engine, MAX_MODULE_BYTES};

use crate::{Command, DiskPressure, Opening, Response, Rules, Setup, State};

pub(crate) fn setup(package: &str, limits: Limits) -> Setup {
    let cache = tempfile::tempdir().unwrap();
    link_compiled(cache.path());
    let engine = Engine::new(Some(cache.path().into())).unwrap();
    Setup {
        module: engine.load(&guest(package), MAX_MODULE_BYTES).unwrap(),
        limits,
        maps: None,
        scratch: None,
        machine: None,
    }
}

/// A context whose index is its steady time.
pub(crate) fn at(steady_ms: u64) -> Context {
    let mut context = Context::default();
    (context.index, context.time.steady_ms) = (steady_ms, steady_ms);
    context
}

pub(crate) fn activation(steady_ms: u64) -> Opening {
    Opening::Activation(Rules::NEWEST, at(steady_ms))
}

pub(crate) fn command(steady_ms: u64, text: &str) -> Command {
    Command {
        context: at(steady_ms),
        caller: None,
        bytes: text.to_owned().into(),
        pressure: DiskPressure::None,
        timer_seed: None,
    }
}

pub(crate) fn ask(state: &mut dyn State, query: &str) -> Response {
    let answers = state.query(at(0), None, &[query.as_bytes()]);
    answers.unwrap().remove(0)
}

pub(crate) fn summary(state: &mut dyn State) -> String {
    String::from_utf8(ask(state, r#""summary""#).unwrap()).unwrap()
}
