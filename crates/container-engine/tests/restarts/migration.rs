//! Tests the migration of state directories from an earlier version, which stored the engine's record in a separate
//! file.

use std::path::Path;

use serde_json::Value;
use sha2::{Digest, Sha256};

use crate::daemon::{container, open};

pub fn legacy_two_file_record_is_migrated() {
    let dir = tempfile::tempdir().unwrap();
    let id = daemon(async {
        let engine = open(dir.path()).await.unwrap();
        engine.create(container("old"), Some("old".into())).await.unwrap().0
    });
    split_state_file(dir.path(), id.as_str());
    daemon(async {
        let engine = open(dir.path()).await.unwrap();
        let (_, record, _) = engine.inspect(&id).unwrap();
        assert_eq!((record.task.as_deref(), record.anonymous.len()), (Some("old"), 1));
    });
    assert!(!dir.path().join("engine").exists());
    daemon(async {
        let engine = open(dir.path()).await.unwrap();
        assert_eq!(engine.of_task("old"), Some(id.clone()), "the migrated record is stored in the container's file");
        engine.remove(&id, true, true).await.unwrap();
    });
}

/// Runs a future in its own Tokio runtime, to simulate one daemon run.
fn daemon<T>(life: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let done = runtime.block_on(life);
    runtime.shutdown_background();
    done
}

/// Splits a container's state file into the two files that an earlier version of swarmlab used. Each file gets the type
/// of checksum that the earlier version wrote.
fn split_state_file(dir: &Path, id: &str) {
    let file = dir.join("containers").join(id).join("record.state");
    let text = std::fs::read_to_string(&file).unwrap();
    let mut record: Value = serde_json::from_str(text.split_once('\n').unwrap().1).unwrap();
    let own = record.as_object_mut().unwrap().remove("kept").unwrap().to_string();
    let record = record.to_string();
    let sum = container_runtime::hex(&Sha256::digest(&record));
    std::fs::write(&file, format!("{sum}\n{record}")).unwrap();
    std::fs::create_dir(dir.join("engine")).unwrap();
    let sum = crc32fast::hash(own.as_bytes());
    std::fs::write(dir.join("engine").join(format!("{id}.json")), format!("{sum:08x}\n{own}")).unwrap();
}
