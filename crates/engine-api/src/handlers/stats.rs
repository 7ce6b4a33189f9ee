//! The handler for `docker stats`.

use std::time::Duration;

use bytes::Bytes;
use container_engine::Engine;
use container_runtime::{ContainerId, Stats, Traffic, now_nanos};
use docker_api::query::StatsContainer;
use futures_util::stream;
use serde_json::{Map, Value, json};

use super::containers::boot_seconds;
use crate::call::Call;
use crate::convert::container_inspect::stamp;
use crate::reply::{self, Result};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// `GET /containers/{id}/stats`
pub(crate) fn stats(call: &Call, id: &str) -> Result {
    let query: StatsContainer = call.query()?;
    let engine = call.api.engine.clone();
    let id = engine.resolve(id)?;
    let name = engine.runtime().inspect(&id)?.name;
    let mut sampler = Sampler { engine, id, name, previous: None };

    if query.stream.unwrap_or(true) {
        let lines = stream::unfold(sampler, |mut sampler| async move { Some((sampler.next_line().await, sampler)) });
        return Ok(reply::stream("application/json", lines));
    }

    let first = sampler.sample();
    if query.one_shot {
        return Ok(reply::json(first));
    }
    // Send the second sample, because clients compute usage from the difference between two.
    Ok(reply::stream("application/json", stream::once(async move { sampler.next_line().await })))
}

/// Samples one container's resource usage. Each sample repeats the previous one's CPU time.
struct Sampler {
    engine: Engine,
    id: ContainerId,
    name: String,
    previous: Option<CpuReading>,
}

#[derive(Clone, Copy)]
struct CpuReading {
    /// The time of the reading, in nanoseconds since the Unix epoch.
    at: i64,
    used_nanos: u64,
}

impl Sampler {
    /// Returns the first sample immediately, and each later one after a pause.
    async fn next_line(&mut self) -> Bytes {
        if self.previous.is_some() {
            tokio::time::sleep(SAMPLE_INTERVAL).await;
        }
        format!("{}\n", self.sample()).into()
    }

    fn sample(&mut self) -> Value {
        let now = now_nanos();
        let usage = self.engine.runtime().stats(&self.id).ok();
        let usage = usage.as_ref();

        let cpu = CpuReading { at: now, used_nanos: usage.map_or(0, |usage| usage.cpu_nanos) };
        let previous_cpu = self.previous.replace(cpu);
        let cpus = container_engine::processors();
        let memory_limit = usage
            .and_then(|usage| usage.memory_limit)
            .unwrap_or_else(|| u64::try_from(container_engine::memory_bytes()).unwrap_or(0));

        json!({
            "id": self.id.as_str(),
            "name": format!("/{}", self.name),
            "os_type": "linux",
            "read": stamp(Some(now)),
            "preread": stamp(previous_cpu.map(|reading| reading.at)),
            "cpu_stats": cpu_stats(Some(cpu), cpus),
            "precpu_stats": cpu_stats(previous_cpu, cpus),
            "memory_stats": {"usage": usage.map_or(0, |usage| usage.memory), "limit": memory_limit, "stats": {}},
            "pids_stats": {"current": usage.map_or(0, |usage| usage.pids)},
            "num_procs": 0,
            "storage_stats": {},
            "blkio_stats": {"io_service_bytes_recursive": usage.map(disk)},
            "networks": usage.map(networks).unwrap_or_default(),
        })
    }
}

fn cpu_stats(reading: Option<CpuReading>, cpus: i64) -> Value {
    let used = reading.map_or(0, |reading| reading.used_nanos);
    let uptime = reading.map_or(0, |reading| reading.at.saturating_sub(boot_seconds().saturating_mul(1_000_000_000)));

    json!({
        "cpu_usage": {"total_usage": used, "usage_in_kernelmode": 0, "usage_in_usermode": used},
        // To get a percentage, clients divide the change in the container's CPU time by the change in this total.
        "system_cpu_usage": uptime.saturating_mul(cpus),
        "online_cpus": cpus,
        "throttling_data": {"periods": 0, "throttled_periods": 0, "throttled_time": 0},
    })
}

/// Formats the bytes read and written as cgroup blkio entries. The device is unknown, so it is reported as 0:0.
fn disk(usage: &Stats) -> Value {
    let line = |op: &str, value: u64| json!({"major": 0, "minor": 0, "op": op, "value": value});
    json!([line("read", usage.disk.0), line("write", usage.disk.1)])
}

fn networks(usage: &Stats) -> Map<String, Value> {
    usage.networks.iter().map(|(name, traffic)| (name.clone(), counters(traffic))).collect()
}

fn counters(Traffic { received, sent, .. }: &Traffic) -> Value {
    json!({
        "rx_bytes": received.bytes, "rx_packets": received.packets,
        "rx_errors": received.errors, "rx_dropped": received.dropped,
        "tx_bytes": sent.bytes, "tx_packets": sent.packets,
        "tx_errors": sent.errors, "tx_dropped": sent.dropped,
    })
}
