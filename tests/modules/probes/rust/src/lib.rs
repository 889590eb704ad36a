//! `tests/modules/wasi.rs` explains the commands.

use std::collections::HashSet;
use std::net::TcpStream;
use std::time::UNIX_EPOCH;

use exports::rkv::stored::machine::{Context, Description, Done, Event, Failure, Guest};
use rkv::stored::state;

wit_bindgen::generate!({ path: "../../../../wit/stored", world: "stored", generate_all });
export!(Probe);

fn observe(word: &str, argument: &str) -> Option<String> {
    Some(match word {
        "clock" => UNIX_EPOCH.elapsed().unwrap().as_millis().to_string(),
        "random" => getrandom::u64().unwrap().to_string(),
        "generator" => rand::random::<u64>().to_string(),
        "order" => format!("{:?}", (1..10).collect::<HashSet<_>>()),
        "print" => {
            println!("printed {argument}");
            "done".to_owned()
        }
        "file" => std::fs::write(argument, "").is_ok().to_string(),
        "socket" => TcpStream::connect(argument).is_ok().to_string(),
        "fail" => panic!("failed {argument}"),
        _ => return None,
    })
}

struct Probe;

impl Guest for Probe {
    fn describe() -> Description {
        Description {
            name: "probe".into(),
            version: "rust".into(),
            schema: 1,
            reads_schemas: vec![1],
            protocols: vec![],
        }
    }

    fn adopt(_: Context, _: Option<Description>) -> Result<(), Failure> {
        Ok(())
    }

    fn apply(_: Context, command: Vec<u8>) -> Result<Done, Failure> {
        let command = String::from_utf8_lossy(&command);
        let (word, argument) = command.split_once(' ').unwrap_or((&command, ""));
        let seen = observe(word, argument).ok_or(Failure {
            code: 1,
            message: "unknown".into(),
        })?;
        state::set(word.as_bytes(), seen.as_bytes());
        Ok(Done {
            response: seen.into(),
            events: vec![],
        })
    }

    fn wake(_: Context, _: u32) -> Vec<Event> {
        vec![]
    }

    fn query(_: Context, request: Vec<u8>) -> Result<Vec<u8>, Failure> {
        Ok(state::get(&request).unwrap_or_default())
    }
}
