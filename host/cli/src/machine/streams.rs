//! `rkv machine logs` and `rkv machine events`.

use std::time::Duration;

use rkv_archive::time_text;
use rkv_client::Client;
use rkv_client::watch::Heard;
use serde_json::json;

use crate::common::output::{Output, shown};

/// How often `--follow` polls the node for new messages.
const LOG_INTERVAL: Duration = Duration::from_millis(500);

/// Prints what the module has logged.
pub(super) async fn logs(
    client: &Client,
    output: Output,
    node: Option<u64>,
    follow: bool,
) -> anyhow::Result<()> {
    let mut last = 0;
    loop {
        let messages = match node {
            Some(node) => client.messages_of(node, last).await?,
            None => client.messages(last).await?,
        };
        for message in messages {
            last = message.id;
            output.print(&message, |message| {
                let time = time_text(message.time_ms);
                let clock = time.split(['T', '.']).nth(1).unwrap_or_default();
                let lines: Vec<_> = message
                    .text
                    .lines()
                    .map(|line| shown(line.replace('\t', "    ").as_bytes()))
                    .collect();
                // The further lines of a stack begin with tabs, so that none can pass for a message.
                let text = lines.join("\n\t\t");
                format!("{clock}\t{}\t{text}", message.level)
            })?;
        }
        if !follow {
            return Ok(());
        }
        tokio::time::sleep(LOG_INTERVAL).await;
    }
}

/// Prints events until an error occurs.
pub(crate) async fn events(
    client: &Client,
    output: Output,
    prefix: &str,
    after: Option<&str>,
) -> anyhow::Result<()> {
    let mut listener = client.listen(prefix, after);
    loop {
        match listener.next().await? {
            Heard::Gap => eprintln!("rkv: events may be missing here"),
            Heard::Event(event) => {
                let (key, data) = (shown(&event.key), shown(&event.data));
                let json = json!({ "id": event.id, "key": key, "data": data });
                output.print(&json, |_| format!("{}\t{key}\t{data}", event.id))?;
            }
        }
    }
}
