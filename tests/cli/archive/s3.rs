//! A server of S3 on loopback: SeaweedFS.

use rkv_tests::Loopback;

use super::*;

pub(super) struct Server {
    process: Process,
    pub(super) address: SocketAddr,
    command: Vec<String>,
    folder: TempDir,
}

impl Server {
    pub(super) async fn start() -> Self {
        // The server listens on 127.0.0.1 in any case.
        let (folder, mut loopback) = (TempDir::new().expect("a folder"), Loopback::localhost());
        let address = loopback.free().expect("a port");
        let user = json!({ "name": "rkv", "actions": ["Admin"], "credentials": [{ "accessKey": "test", "secretKey": "test-secret" }] });
        // SeaweedFS's names for the four rights that the manual asks for.
        let archiver = json!({ "name": "archiver", "actions": ["List", "Read", "Write"], "credentials": [{ "accessKey": "archiver", "secretKey": "test-secret" }] });
        fs::write(
            folder.path().join("s3.json"),
            json!({ "identities": [user, archiver] }).to_string(),
        )
        .expect("writes");
        let fixed = "server -dir=. -s3 -s3.config=s3.json -s3.port.iceberg=0 -master.telemetry=false -master.volumeSizeLimitMB=64 \
                     -volume.max=32";
        let mut command: Vec<String> = fixed.split(' ').map(str::to_owned).collect();
        command.extend(["ip", "ip.bind", "s3.ip.bind"].map(|it| format!("-{it}={}", address.ip())));
        command.push(format!("-s3.port={}", address.port()));
        for port in [
            "master.port",
            "volume.port",
            "filer.port",
            "master.port.grpc",
            "volume.port.grpc",
            "filer.port.grpc",
            "s3.port.grpc",
        ] {
            command.push(format!(
                "-{port}={}",
                loopback.free().expect("a port").port()
            ));
        }
        let process = spawn(&command, folder.path());
        let server = Self {
            process,
            address,
            command,
            folder,
        };
        until("the bucket exists", TIMEOUT, async || {
            let mut curl = Command::new("curl");
            curl.args([
                "-sf",
                "--noproxy",
                "*",
                "-X",
                "PUT",
                "--aws-sigv4",
                "aws:amz:us-east-1:s3",
                "-u",
                "test:test-secret",
            ]);
            let created = curl.arg(format!("http://{address}/backups")).status();
            check(created.expect("curl runs").success(), || {
                server.process.log()
            })
        })
        .await;
        server
    }

    pub(super) fn kill(&mut self) {
        self.process.kill9();
    }

    pub(super) fn restart(&mut self) {
        self.process = spawn(&self.command, self.folder.path());
    }

    /// A command for curl with the credentials. The name of an object in the bucket follows it directly.
    pub(super) fn curl(&self) -> String {
        format!(
            "curl -sf --noproxy '*' --aws-sigv4 aws:amz:us-east-1:s3 -u test:test-secret http://{}/backups/",
            self.address
        )
    }

    pub(super) fn archive(&self) -> Archive {
        let variables = vec![
            ("AWS_ENDPOINT", format!("http://{}", self.address)),
            ("AWS_ALLOW_HTTP", "true".to_owned()),
            ("AWS_ACCESS_KEY_ID", "test".to_owned()),
            ("AWS_SECRET_ACCESS_KEY", "test-secret".to_owned()),
        ];
        Archive::at("s3://backups/rkv", variables)
    }
}

fn spawn(arguments: &[String], folder: &Path) -> Process {
    let data = env::var_os("XDG_DATA_HOME").map(PathBuf::from);
    let data = data.unwrap_or_else(|| env::home_dir().expect("a home").join(".local/share"));
    let mut weed = Command::new(data.join("rkv/s3/bin/weed"));
    weed.args(arguments).current_dir(folder);
    Process::spawn(weed, &folder.join("log")).expect("`hack/setup.sh --s3` has installed SeaweedFS")
}

#[tokio::test]
#[ignore = "needs SeaweedFS"]
async fn wrong_s3_settings_give_an_error_with_the_cause_and_without_the_secret() {
    let (mut server, cluster) = tokio::join!(Server::start(), Cluster::start(1));
    let archive = server.archive();
    for (settings, cause) in [
        ("AWS_SECRET_ACCESS_KEY=wrong", "refused the credentials"),
        ("AWS_ACCESS_KEY_ID=nobody", "refused the credentials"),
        ("AWS_ALLOW_HTTP=false", "set AWS_ALLOW_HTTP=true"),
        ("PLACE=s3://other/rkv", "no such bucket"),
    ] {
        for verb in ["run", "status"] {
            let script = format!("export {settings}; rkv archive {verb} $PLACE");
            let errors = texts(archive.output(&addresses(&cluster), &script).await, 1).1;
            assert_contains!(errors, cause);
            assert!(!errors.contains("test-secret"), "{errors}");
        }
    }
    server.kill();
    assert_contains!(
        archive.refused("rkv archive status $PLACE").await,
        "Connection refused"
    );
}
