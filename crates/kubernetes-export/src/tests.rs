//! Tests that convert Compose files and check the manifests.
#![allow(clippy::unwrap_used)]

use docker_cli::compose::{LoadOptions, read};

use crate::*;

/// Converts a file and returns the notes and the objects, keyed by `KIND/NAME`.
fn export(compose: &str) -> (Vec<String>, Map<String, Value>) {
    let load_context = LoadOptions { variable: &|_| None, folder: "/lab", raw: false, warn: &|_| {} };
    let file = read(&[compose.to_owned()], &load_context, &|_| Err("no file".into())).unwrap();
    let text = manifests(&file, &|path| Ok(format!("content of {path}").into_bytes())).unwrap();

    let (notes, objects) = text.split_once("---\n").unwrap_or((&text, ""));
    let objects = objects.split("---\n").filter(|document| !document.is_empty()).map(|yaml| {
        let object: Value = serde_saphyr::from_str(yaml).unwrap();
        let name = object["metadata"]["name"].as_str().unwrap();
        (format!("{}/{name}", object["kind"].as_str().unwrap()), object)
    });
    (notes.lines().map(|line| line.strip_prefix("# ").unwrap().to_owned()).collect(), objects.collect())
}

#[test]
fn a_service_becomes_a_deployment_and_a_service() {
    let (notes, all) = export(
        "services:
  web:
    image: shop:2
    ports: ['8080:80']
    environment: {A: '1'}
    deploy:
      replicas: 3
      update_config: {parallelism: 2, order: start-first}
  back_end:
    image: b
",
    );

    let no_probes = "no probes; Kubernetes ignores an image's HEALTHCHECK, so add healthcheck.test";
    let renamed = "service back_end: other pods must use the name back-end instead of back_end";
    assert_eq!(notes, [&format!("service back_end: {no_probes}"), renamed, &format!("service web: {no_probes}")]);

    let spec = &all["Deployment/web"]["spec"];
    assert_eq!(spec["replicas"], 3);
    assert_eq!(spec["strategy"]["rollingUpdate"], json!({ "maxSurge": 2, "maxUnavailable": 0 }));
    let container = &spec["template"]["spec"]["containers"][0];
    assert_eq!(container["env"], json!([{ "name": "A", "value": "1" }]));
    assert_eq!(spec["selector"]["matchLabels"], spec["template"]["metadata"]["labels"]);

    for (name, port) in [("Service/web", 80), ("Service/web-published", 8080)] {
        let wanted = json!([{ "name": format!("tcp-{port}"), "protocol": "TCP", "port": port, "targetPort": 80 }]);
        assert_eq!(all[name]["spec"]["ports"], wanted);
    }
    assert_eq!(all["Service/back-end"]["spec"]["clusterIP"], "None");
}

#[test]
fn modes_have_their_own_kinds() {
    let (_, all) = export(
        "services:\n  a:\n    image: x\n    deploy: {mode: global}\n  b:\n    image: x\n    deploy: {mode: replicated-job, replicas: 4}\n",
    );
    assert!(all["DaemonSet/a"]["spec"]["replicas"].is_null());
    assert_eq!(all["DaemonSet/a"]["spec"]["updateStrategy"]["type"], "RollingUpdate");
    assert_eq!(all["Job/b"]["spec"]["completions"], 4);
    assert_eq!(all["Job/b"]["spec"]["template"]["spec"]["restartPolicy"], "OnFailure");
}

#[test]
fn secrets_are_named_and_never_shown() {
    let (notes, all) = export(
        "services:\n  a:\n    image: x\n    secrets: [db_key]\n    configs: [{source: menu, target: /menu.txt}]\n\
         secrets: {db_key: {file: ./key}}\nconfigs: {menu: {file: ./menu}}\n",
    );
    assert_eq!(
        notes[0],
        "secret db_key: create it with `kubectl create secret generic db-key --from-file=db-key=/lab/key`"
    );
    assert_eq!(all["ConfigMap/menu"]["data"]["menu"], "content of /lab/menu");
    assert!(!all.contains_key("Secret/db-key"));
    let pod = &all["Deployment/a"]["spec"]["template"]["spec"];
    let mount_paths: Vec<&Value> =
        list(&pod["containers"][0], "volumeMounts").map(|mount| &mount["mountPath"]).collect();
    assert_eq!(mount_paths, ["/menu.txt", "/run/secrets/db_key"]);
}

#[test]
fn settings_without_an_equivalent_produce_notes() {
    let (notes, all) = export(
        "services:\n  a:\n    image: x\n    user: tea\n    deploy:\n      update_config: {failure_action: rollback}\n\
         \x20     placement: {constraints: [node.role == manager, node.labels.disk != hdd, node.id == x], max_replicas_per_node: 2}\n",
    );
    for part in ["rolls back", "a numeric ID", "node.id == x", "max_replicas_per_node"] {
        assert!(notes.iter().any(|note| note.contains(part)), "{part} in {notes:?}");
    }
    let affinity = &all["Deployment/a"]["spec"]["template"]["spec"]["affinity"]["nodeAffinity"];
    let terms = &affinity["requiredDuringSchedulingIgnoredDuringExecution"]["nodeSelectorTerms"][0]["matchExpressions"];
    assert_eq!(terms[0]["operator"], "Exists");
    assert_eq!(terms[1], json!({ "key": "disk", "operator": "NotIn", "values": ["hdd"] }));
}

#[test]
fn health_resources_and_times_are_carried_over() {
    let (_, all) = export(
        "services:\n  a:\n    image: x\n    stop_grace_period: 1m30s\n    healthcheck: {test: [CMD, ok], interval: 500ms, retries: 2}\n\
         \x20   deploy: {resources: {limits: {cpus: '0.5', memory: 64M}, reservations: {memory: 1000b}}}\n",
    );
    let pod = &all["Deployment/a"]["spec"]["template"]["spec"];
    assert_eq!(pod["terminationGracePeriodSeconds"], 90);
    let container = &pod["containers"][0];
    let probe =
        json!({ "exec": { "command": ["ok"] }, "periodSeconds": 1, "timeoutSeconds": 30, "failureThreshold": 2 });
    assert_eq!(container["readinessProbe"], probe);
    assert_eq!(
        container["resources"],
        json!({ "requests": { "memory": "1000" }, "limits": { "cpu": "0.5", "memory": "64Mi" } })
    );
}

#[test]
fn every_setting_is_converted_or_named() {
    let (notes, all) = export(include_str!("../tests/everything.yml"));
    let template = &all["Deployment/web"]["spec"]["template"];
    let pod = &template["spec"];
    let container = &template["spec"]["containers"][0];

    assert_eq!(template["metadata"]["annotations"], json!({ "tier": "front" }));
    // Every `$` is doubled, because Kubernetes would expand `$(NAME)`.
    assert_eq!(container["args"][2], "echo $$(date) $$$$");
    assert_eq!(container["securityContext"]["capabilities"]["add"], json!(["NET_ADMIN"]));
    let servers = ["10.0.0.1", "10.0.0.2", "10.0.0.3"];
    assert_eq!(pod["dnsConfig"], json!({ "nameservers": servers, "searches": ["example.com"] }));
    assert_eq!(pod["hostAliases"][0], json!({ "ip": "10.0.0.9", "hostnames": ["db.example.com"] }));
    assert_eq!(pod["hostname"], Value::Null);

    assert_eq!(all["Deployment/back-end"]["spec"]["template"]["spec"]["hostname"], "back");
    assert_eq!(all["Job/migrate"]["spec"]["backoffLimit"], 0);
    assert_eq!(all["Job/retry"]["spec"]["backoffLimit"], 3);

    // A note names each setting that was dropped or renamed.
    for part in [
        "the hostname {{.Node.Hostname}}-web",
        "the hostname back.example.com",
        "10.0.0.4",
        "gateway:host-gateway",
        "the label two lines",
        "redirectscheme.permanent",
        "the alias back_end",
        "service-1st instead of 1st",
        "web: init was",
        "healthcheck.start_interval was",
        "networks.back.ipv4_address was",
        "secrets.1.uid was",
        "deploy.restart_policy was",
        "deploy.restart_policy.delay was",
        "deploy.rollback_config was",
        "deploy.resources.limits.pids was",
        "volume data: driver_opts was",
        "network back: driver_opts was",
        "fast ssd",
    ] {
        assert!(notes.iter().any(|note| note.contains(part)), "{part} in {notes:#?}");
    }
}

#[test]
fn volumes_get_unique_names() {
    let (_, all) = export(include_str!("../tests/everything.yml"));
    let container = &all["Deployment/web"]["spec"]["template"]["spec"]["containers"][0];

    // Mounts of the same claim share a volume. Any other volume whose name is taken gets a suffix such as `-2`.
    let mounts: Vec<String> =
        list(container, "volumeMounts").map(|mount| format!("{} {}", mount["name"], mount["mountPath"])).collect();
    assert_eq!(
        mounts.join(", ").replace('"', ""),
        "volume-1 /data, volume-1 /backup, volume-3 /host, volume-4 /cache, volume-5 /run, tmpfs-2 /tmp, \
         config-menu /a, config-menu-2 /b, secret-db-key /run/secrets/db_key, secret-db-key-2 /run/secrets/again, \
         secret-db-key-2-2 /run/secrets/db-key"
    );
}

#[test]
fn services_with_aliases_or_colliding_names_select_the_right_pods() {
    let (_, all) = export(include_str!("../tests/everything.yml"));

    // `www` is an alias of `web`. Other services already have the names `back-end` and `web-published`, so `back_end`
    // and the published ports of `web` get a suffix.
    let app_behind = |service: &str| all[&format!("Service/{service}")]["spec"]["selector"]["app"].clone();
    assert_eq!(app_behind("www"), "web");
    assert_eq!(app_behind("back-end"), "back-end");
    assert_eq!(app_behind("back-end-2"), "back-end-2");
    assert_eq!(app_behind("web-published-2"), "web");
}
