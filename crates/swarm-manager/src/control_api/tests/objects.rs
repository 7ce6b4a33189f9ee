//! Secrets, configs and networks.
#![allow(clippy::unwrap_used)]

use std::sync::Arc;

use swarm_types::*;

use super::fixture::{Leader, spec};
use crate::control_api::*;

fn secret(name: &str, data: &[u8]) -> ControlRequest {
    ControlRequest::CreateSecret(Box::new(SecretSpec {
        annotations: Annotations::named(name),
        data: SecretBytes(data.to_vec()),
        ..SecretSpec::default()
    }))
}

fn config(name: &str, data: &[u8]) -> ControlRequest {
    ControlRequest::CreateConfig(Box::new(ConfigSpec {
        annotations: Annotations::named(name),
        data: data.to_vec(),
        ..ConfigSpec::default()
    }))
}

/// Returns a service spec that references every secret and config in the store.
fn reader(leader: &Leader, name: &str) -> ServiceSpec {
    let target = FileTarget { name: "file".into(), ..FileTarget::default() };
    let mut spec = spec(name);
    let container = &mut Arc::make_mut(&mut spec.task).container;

    for secret in leader.store.secrets().iter() {
        let secret_name = secret.spec.annotations.name.clone();
        container.secrets.push(SecretReference { secret_id: secret.id, secret_name, target: target.clone() });
    }
    for config in leader.store.configs().iter() {
        let config_name = config.spec.annotations.name.clone();
        container.configs.push(ConfigReference { config_id: config.id, config_name, target: Some(target.clone()) });
    }
    spec
}

#[test]
fn a_secret_value_is_never_returned() {
    let mut leader = Leader::of(1, 0);
    leader.ask(&secret("s", b"value")).unwrap();

    let shown = [
        leader.ask(&ControlRequest::GetSecret("s".into())).unwrap(),
        leader.ask(&ControlRequest::ListSecrets(ObjectFilters::default())).unwrap(),
    ];
    for response in shown {
        let objects = match response {
            ControlResponse::Object(object) => vec![object],
            ControlResponse::Objects(objects) => objects,
            other => panic!("{other:?}"),
        };
        let [Object::Secret(secret)] = objects.as_slice() else { panic!("expected one secret") };
        assert!(secret.spec.data.0.is_empty());
    }
}

#[test]
fn a_config_value_is_returned() {
    let mut leader = Leader::of(1, 0);
    leader.ask(&config("c", b"value")).unwrap();
    let Ok(ControlResponse::Object(Object::Config(config))) = leader.ask(&ControlRequest::GetConfig("c".into())) else {
        panic!("expected a config")
    };
    assert_eq!(config.spec.data, b"value");
}

#[test]
fn values_names_and_drivers_are_checked() {
    let mut leader = Leader::of(1, 0);
    let prefix = "rpc error: code = InvalidArgument desc = ";
    let size = "data must be larger than 0 and less than";
    assert_eq!(leader.refused(&secret("s", b"")), format!("{prefix}secret {size} 512000 bytes"));
    assert_eq!(leader.refused(&secret("s", &[0; 512_000])), format!("{prefix}secret {size} 512000 bytes"));
    assert_eq!(leader.refused(&config("c", &[0; 1_024_000])), format!("{prefix}config {size} 1024000 bytes"));
    leader.ask(&secret("s", &[0; 511_999])).unwrap();
    assert_eq!(leader.refused(&secret("", b"v")), format!("{prefix}name must be provided"));
    for name in ["-s", "s!", &"s".repeat(65)] {
        assert!(leader.refused(&secret(name, b"v")).contains("invalid name, only 64"), "{name}");
    }
    assert_eq!(leader.refused(&secret("s", b"v")), "rpc error: code = AlreadyExists desc = secret s already exists");
    leader.ask(&config("s", b"v")).unwrap();
    assert_eq!(leader.refused(&config("s", b"v")), "rpc error: code = AlreadyExists desc = config s already exists");
}

#[test]
fn a_rollback_returns_to_a_secret_that_is_gone() {
    let mut leader = Leader::of(1, 0);
    leader.ask(&secret("key", b"k")).unwrap();
    let secret_id = leader.store.secrets().by_name("key").unwrap().id;
    let mut with_secret = spec("web");
    Arc::make_mut(&mut with_secret.task).container.secrets = vec![SecretReference {
        secret_id,
        secret_name: "key".into(),
        target: FileTarget { name: "key".into(), ..FileTarget::default() },
    }];
    leader.create(&with_secret);

    let update = leader.update_of("web", |spec| Arc::make_mut(&mut spec.task).container.secrets.clear());
    leader.ask(&update).unwrap();
    leader.ask(&ControlRequest::RemoveSecret("key".into())).unwrap();

    let version = leader.service("web").meta.version;
    let rollback =
        ControlRequest::UpdateService { service: "web".into(), version, spec: Box::new(spec("web")), rollback: true };
    leader.ask(&rollback).unwrap();
    assert_eq!(leader.service("web").spec, with_secret);
}

#[test]
fn secrets_and_configs_in_use_cannot_be_removed() {
    let mut leader = Leader::of(1, 0);
    leader.ask(&secret("s", b"v")).unwrap();
    leader.ask(&config("c", b"v")).unwrap();

    let web = reader(&leader, "web");
    leader.create(&web);
    assert_eq!(
        leader.refused(&ControlRequest::RemoveSecret("s".into())),
        "rpc error: code = InvalidArgument desc = secret 's' is in use by the following service: web"
    );

    let api = reader(&leader, "api");
    leader.create(&api);
    let message = leader.refused(&ControlRequest::RemoveConfig("c".into()));
    assert!(message.contains("config 'c' is in use by the following services: "), "{message}");

    for name in ["web", "api"] {
        leader.ask(&ControlRequest::RemoveService(name.into())).unwrap();
    }
    leader.ask(&ControlRequest::RemoveSecret("s".into())).unwrap();
    leader.ask(&ControlRequest::RemoveConfig("c".into())).unwrap();
    assert_eq!(leader.refused(&ControlRequest::RemoveConfig("c".into())), "config c not found");
}

#[test]
fn references_must_exist_and_have_distinct_targets() {
    let mut leader = Leader::of(1, 0);
    leader.ask(&secret("s1", b"v")).unwrap();
    leader.ask(&secret("s2", b"v")).unwrap();
    let clash = reader(&leader, "web");
    let message = leader.refused(&ControlRequest::CreateService(Box::new(clash.clone())));
    assert!(message.contains("have a conflicting target: 'file'"), "{message}");
    leader.ask(&ControlRequest::RemoveSecret("s2".into())).unwrap();
    let gone = reader(&leader, "web");
    leader.ask(&ControlRequest::RemoveSecret("s1".into())).unwrap();
    assert_eq!(
        leader.refused(&ControlRequest::CreateService(Box::new(gone))),
        "rpc error: code = InvalidArgument desc = secret not found: s1"
    );
}

#[test]
fn only_labels_of_secrets_and_configs_change() {
    let mut leader = Leader::of(1, 0);
    leader.ask(&secret("s", b"v")).unwrap();
    let stored = leader.store.secrets().by_name("s").unwrap().clone();
    let update = |edit: &dyn Fn(&mut SecretSpec)| {
        let mut spec = SecretSpec { data: SecretBytes::default(), ..stored.spec.clone() };
        edit(&mut spec);
        ControlRequest::UpdateSecret { secret: "s".into(), version: stored.meta.version, spec: Box::new(spec) }
    };

    let refused = "rpc error: code = InvalidArgument desc = only updates to Labels are allowed";
    assert_eq!(leader.refused(&update(&|spec| spec.data = SecretBytes(b"other".to_vec()))), refused);
    assert_eq!(leader.refused(&update(&|spec| spec.annotations.name = "t".into())), refused);

    let add_label = update(&|spec| drop(spec.annotations.labels.insert("a".into(), "b".into())));
    leader.ask(&add_label).unwrap();
    let after = leader.store.secrets().by_name("s").unwrap().clone();
    assert_eq!(after.spec.data.0, b"v", "an update without data keeps the value");
    assert_eq!(after.spec.annotations.labels.len(), 1);

    // The same request now carries an outdated version.
    assert_eq!(leader.refused(&add_label), "rpc error: code = Unknown desc = update out of sequence");
}
