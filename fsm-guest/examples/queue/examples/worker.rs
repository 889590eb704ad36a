//! Sends the mails of the queue `mail`: waits for jobs, does them, and marks them done.

use std::time::Duration;

use rkv_client::{Client, Error};
use rkv_example_queue::{Command, Done, Fail, JobView, Page, Status, Take};
use serde::Deserialize;

#[derive(Deserialize)]
struct Mail {
    to: String,
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let nodes = std::env::var("RKV_ENDPOINTS").unwrap_or("127.0.0.1:10002".to_owned());
    let machine = std::env::var("RKV_MACHINE").unwrap_or("main".to_owned());
    let client = Client::connect(&nodes)?.machine(&machine);
    let mut ready = client.listen("mail/ready", None);
    loop {
        let take = Command::Take(Take {
            queue: "mail".to_owned(),
            worker: format!("worker {}", std::process::id()),
            n: 1,
            visible_after_ms: 30_000,
        });
        let taken: Page = client.apply(&take).await?;
        for job in &taken.jobs {
            finish(&client, job, send(job).await).await?;
        }
        if taken.jobs.is_empty() {
            tokio::select! {
                heard = ready.next() => drop(heard?),
                // Poll as well, because a job may have been added before the event stream was opened.
                () = tokio::time::sleep(Duration::from_secs(5)) => {}
            }
        }
    }
}

/// Must be done within the 30 s, or call `extend`.
async fn send(job: &JobView) -> Result<(), String> {
    let mail: Mail = serde_json::from_str(job.payload.get()).map_err(|error| error.to_string())?;
    if !mail.to.contains('@') {
        return Err(format!("{:?} is no address", mail.to));
    }
    tokio::time::sleep(Duration::from_millis(100)).await;
    println!("sent a mail to {}", mail.to);
    Ok(())
}

async fn finish(client: &Client, job: &JobView, result: Result<(), String>) -> Result<(), Error> {
    let (id, token) = (job.id.clone(), job.token);
    let command = match result {
        Ok(()) => Command::Done(Done { id, token }),
        Err(error) => Command::Fail(Fail {
            id,
            token,
            error,
            delay_ms: None,
        }),
    };
    match client.apply::<Status>(&command).await {
        Ok(status) => println!("job {} is {:?}", status.id, status.state),
        // The job has timed out, and another worker may have taken it.
        Err(Error::Refused { problem, .. }) => println!("{}", problem.detail),
        Err(error) => return Err(error),
    }
    Ok(())
}
