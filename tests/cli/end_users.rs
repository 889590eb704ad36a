//! Issuers, origins, acting for end users, and `rkv module dev` for a service with `allow`.

use super::*;

/// The public key of RFC 8037.
const KEYS: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;

/// A node with authentication and the service `notes`.
async fn start() -> Cluster {
    let (cluster, node) = Cluster::single(&[]).await;
    node.add_guest("notes", "notes-ts").await;
    said(&cluster, "user add root:secret --role root", 0).await;
    said(&cluster, "auth on --user root:secret", 0).await;
    cluster
}

/// Runs a line whose words have no spaces. The standard input has [`KEYS`].
async fn rkv(cluster: &Cluster, user: &str, line: &str, code: i32) -> (String, String) {
    let user = format!("--user={user}:secret");
    let words: Vec<&str> = line.split(' ').chain([user.as_str()]).collect();
    let input = if line.ends_with(" -") { KEYS } else { "" };
    let output = run(cluster, &words, input.as_bytes()).await;
    texts(output, code)
}

#[tokio::test]
async fn issuers_and_origins_are_set_shown_and_removed() {
    let cluster = start().await;
    let root = async |line: &str, code: i32| rkv(&cluster, "root", line, code).await;
    let add = "issuer add app --issuer urn:test --audience notes";
    root(&format!("{add} --jwks -"), 1).await;
    let (_, told) = root(&format!("{add} --machine a --jwks /dev/null"), 1).await;
    assert_contains!(told, "is empty");
    let lists = "--machine a,b --machine notes --claims email --claims name";
    root(&format!("{add} {lists} --jwks -"), 0).await;
    assert_eq!(
        root("issuer ls", 0).await.0,
        "app\turn:test\tnotes\ta,b,notes\temail,name\tfixed keys: 1\n"
    );
    let (_, told) = root("machine call notes me --as ann", 0).await;
    assert_contains!(told, "acts as user:ann, not as app:ann");
    for advice in told.split('`').filter_map(|part| part.strip_prefix("rkv ")) {
        root(advice, 0).await;
    }
    let acted = root("machine call notes me --as ann", 0).await;
    assert_eq!(acted, ("\"app:ann -\"\n".to_owned(), String::new()));
    for (flags, shown) in [
        ("--audience a --audience b", "\ta,b\t"),
        ("--no-audience", "test\t\t"),
    ] {
        let (line, _) = root(&format!("issuer add app {flags}"), 0).await;
        assert_contains!(line, shown, "a,b,notes\temail,name\tfixed keys: 1");
    }
    root("issuer rm app", 0).await;
    let other = "issuer add app --issuer urn:other --audience notes --machine notes";
    let (_, told) = root(&format!("{other} --jwks -"), 1).await;
    assert_contains!(told, "was that of urn:test", "--force");
    root(&format!("{other} --force --jwks -"), 0).await;
    root("issuer rm app", 0).await;
    root("issuer rm app", 1).await;
    assert_eq!(root("issuer ls", 0).await.0, "");

    let origins = "machine origins notes";
    root(&format!("{origins} https://b.test https://a.test"), 0).await;
    root(&format!("{origins} https://c.test/path"), 1).await;
    root(&format!("{origins} https://c.test --clear"), 2).await;
    assert_eq!(root(origins, 0).await.0, "https://a.test\nhttps://b.test\n");
    root(&format!("{origins} --clear"), 0).await;
    assert_eq!(root(origins, 0).await.0, "");
}

#[tokio::test]
async fn likely_mistakes_with_issuers_get_warnings() {
    let cluster = start().await;
    let add = "issuer add app --issuer urn:test --audience a,b --machine notes,nots --jwks -";
    let (_, told) = rkv(&cluster, "root", add, 0).await;
    assert_contains!(told, "comma", "no machine nots");
    assert!(!told.contains("no machine notes"), "{told}");
    let (_, told) = rkv(&cluster, "root", "machine rm notes --yes", 0).await;
    assert_contains!(told, "app still lists notes");
}

#[tokio::test]
async fn a_backend_with_the_act_permission_can_impersonate_end_users() {
    let cluster = start().await;
    let root = async |line: &str, code: i32| rkv(&cluster, "root", line, code).await;
    let shop = async |line: &str, code: i32| rkv(&cluster, "shop", line, code).await.0;
    root("role add backend", 0).await;
    root("user add shop:secret --role backend", 0).await;
    let post = r#"machine call notes post {"text":"a"} --as ü/1"#;
    shop(post, 1).await;
    root("role grant backend act", 2).await;
    root("role grant backend call --machine notes --prefix app", 1).await;
    root("role grant backend act --machine notes --prefix app", 0).await;
    let (roles, _) = root("role ls", 0).await;
    assert_eq!(roles, "backend\tact --machine notes --prefix app\n");
    assert!(shop("whoami", 0).await.ends_with("act\tnotes\tapp\n"));
    assert_eq!(shop(post, 0).await, "\"app:ü/1\"\n");
    for verb in ["call", "query"] {
        let me = format!("machine {verb} notes me --as 42");
        assert_eq!(shop(&me, 0).await, "\"app:42 -\"\n");
    }
    root("machine call notes closed", 0).await;
    root("machine call notes closed --as 42", 1).await;
    root("role revoke backend act --machine notes", 0).await;
    shop("machine call notes me --as 42", 1).await;
}

#[tokio::test]
async fn the_cli_shows_which_functions_end_users_may_call_and_the_data_of_an_error() {
    let cluster = start().await;
    let root = async |line: &str, code: i32| rkv(&cluster, "root", line, code).await;
    let (text, _) = root("machine describe notes", 0).await;
    for (start, mark) in [
        ("command post(", Some("users]")),
        ("query me(", Some("anyone]")),
        ("command closed(", None),
    ] {
        let line = text
            .lines()
            .find(|line| line.starts_with(start))
            .expect(start);
        assert_eq!(line.split(" [allows ").nth(1), mark, "{line}");
    }
    let (listed, _) = root("machine ls -o json", 0).await;
    let id = listed
        .rsplit("\"module\":\"")
        .next()
        .and_then(|rest| rest.get(..64));
    let add = format!("machine add second {} --unchecked", id.expect("an id"));
    let (_, told) = root(&add, 0).await;
    assert_contains!(told, "opens the command post to end users\n");
    assert!(!told.contains("closed"), "{told}");
    let (_, told) = root("machine call notes taken", 1).await;
    assert_contains!(told, r#"(data: {"seat":7})"#);
    let (_, told) = root("machine call notes taken -o json", 1).await;
    let error: Value = serde_json::from_str(&told).expect("JSON");
    assert_eq!(error["data"]["seat"], 7);
}

#[tokio::test]
#[ignore = "needs a minute to compile"]
async fn module_dev_enables_end_user_auth_once_a_function_declares_allow() {
    let folder = TempDir::new().expect("a folder");
    let save = |name: &str, allow: &str| {
        let source = format!(
            "import {{ command, query, service }} from 'rkv';
            const broken = command({{}}, () => {{ throw new Error('no luck'); }});
            const me = query({{}}, (db) => db.caller + ' ' + db.claims.email){allow};
            export default service({{ name: 'app', commands: {{ broken }}, queries: {{ me }} }});"
        );
        let file = folder.path().join(name);
        fs::write(&file, source).expect("writes");
        file.to_str().expect("a path").to_owned()
    };
    let file = save("app.ts", "");
    let dev = command(&[], &["module", "dev", &file]);
    let mut dev = Process::spawn(dev, &folder.path().join("log")).expect("it starts");
    let word_after = |start: &str| {
        let log = dev.log();
        let (_, rest) = log.split_once(start).expect(start);
        rest.split_whitespace().next().expect(start).to_owned()
    };
    dev.wait_for_log("RKV_ENDPOINTS=", COMPILE_TIMEOUT).await;
    let nodes: [SocketAddr; 1] = [word_after("RKV_ENDPOINTS=").parse().expect("an address")];
    assert!(said(&nodes, "auth", 0).await.starts_with("off"));
    said(&nodes, "machine call app broken", 1).await;
    dev.wait_for_log("no luck", COMPILE_TIMEOUT).await;

    save("app.ts", ".allow('users')");
    dev.wait_for_log("RKV_TOKEN=", COMPILE_TIMEOUT).await;
    let with_token = async |start: &str, script: &str| {
        let mut script = shell(&nodes, script, folder.path());
        script.env("RKV_TOKEN", word_after(start));
        run_program(script).await
    };
    said(&nodes, "machine query app me", 1).await;
    let me = with_token("dev:bob ", "rkv api POST /machines/app/queries/me").await;
    assert_eq!(me.trim(), "\"dev:bob bob@example.com\"");
    let origins = with_token("RKV_TOKEN=", "rkv machine origins app").await;
    assert_eq!(origins, "http://127.0.0.1:*\nhttp://localhost:*\n");

    save("next.ts", ".allow('anyone')");
    let ship = "rkv machine ship app next.ts --unchecked --yes 2>&1";
    let plan = with_token("RKV_TOKEN=", ship).await;
    assert_contains!(plan, "opens the query me to anyone");
    let next = folder.path().join("next.ts");
    let source = fs::read_to_string(&next).expect("reads");
    let source = source
        .replace("service }", "service, t }")
        .replace("query({}", "query({ list: t.u32 }");
    fs::write(&next, source).expect("writes");
    let ship = "! rkv machine ship app next.ts --unchecked 2>&1";
    let refused = with_token("RKV_TOKEN=", ship).await;
    assert_contains!(refused, "me now needs the argument list");
    save("app.ts", "");
    dev.wait_for_log("closes the query me", COMPILE_TIMEOUT)
        .await;
    let exit = dev.stop().await;
    assert!(exit.status.success(), "{}", exit.log);
    // Each reload has replayed the command.
    assert_eq!(exit.log.matches("no luck").count(), 1, "{}", exit.log);
}
