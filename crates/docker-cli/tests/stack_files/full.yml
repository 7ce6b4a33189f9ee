services:
  web:
    build: {context: ., dockerfile: D, args: {a: b}, labels: {a: b}, cache_from: [x], extra_hosts: ["h:1.1.1.1"], network: host, target: t, shm_size: 1g}
    cap_add: [NET_ADMIN]
    cap_drop: [ALL]
    cgroupns_mode: host
    cgroup_parent: p
    command: [sleep, "10"]
    configs: [{source: conf, target: /c, uid: "1", gid: "2", mode: 288}]
    container_name: n1
    credential_spec: {config: conf, file: f, registry: r}
    depends_on: [db]
    deploy:
      mode: replicated
      replicas: 2
      labels: {a: b}
      update_config: {parallelism: 2, delay: 10s, failure_action: pause, monitor: 3s, max_failure_ratio: 0.5, order: start-first}
      rollback_config: {parallelism: 3, order: stop-first}
      resources:
        limits: {cpus: "0.5", memory: 50M, pids: 5}
        reservations: {cpus: "0.25", memory: 20M, generic_resources: [{discrete_resource_spec: {kind: gpu, value: 2}}]}
      restart_policy: {condition: any, delay: 5s, max_attempts: 3, window: 2m}
      placement: {constraints: [node.role==manager], preferences: [{spread: node.labels.x}], max_replicas_per_node: 1}
      endpoint_mode: vip
    devices: [/dev/x]
    dns: [1.1.1.1]
    dns_search: a.b
    domainname: d
    entrypoint: sh -c
    environment: {A: b}
    expose: [80]
    external_links: [l]
    extra_hosts: {h: 1.1.1.1}
    hostname: h
    healthcheck: {test: [CMD, x], timeout: 2s, interval: 5s, retries: 3, start_period: 1m, start_interval: 1s, disable: true}
    image: web
    init: true
    ipc: host
    isolation: default
    labels: [a=b]
    links: [db]
    logging: {driver: syslog, options: {a: b}}
    mac_address: m
    network_mode: host
    networks: {front: {aliases: [x], driver_opts: {a: b}, ipv4_address: 10.0.0.5, ipv6_address: "fd00::5"}}
    pid: host
    ports: ["80:80", {mode: host, target: 81, published: 8081, protocol: udp}]
    privileged: true
    read_only: true
    restart: always
    secrets: [key]
    security_opt: [s]
    shm_size: 1g
    stdin_open: true
    stop_grace_period: 1m30s
    stop_signal: SIGINT
    sysctls: {a.b: 1}
    tmpfs: /t
    tty: true
    ulimits: {nproc: 5, nofile: {soft: 1, hard: 2}}
    user: "5"
    oom_score_adj: 5
    userns_mode: host
    volumes:
      - data:/d:ro
      - {type: volume, source: data, target: /v, read_only: true, consistency: cached, bind: {propagation: rslave}, volume: {nocopy: true, subpath: s}, tmpfs: {size: 5}}
    working_dir: /w
networks:
  front: {name: n1, driver: overlay, driver_opts: {a: b}, ipam: {driver: default, config: [{subnet: 10.1.0.0/16}]}, external: true, internal: true, attachable: true, labels: {a: b}}
  old: {external: {name: n1}}
volumes:
  data: {name: n1, driver: local, driver_opts: {a: b}, external: true, labels: {a: b}}
secrets:
  key: {name: n1, file: ./f, external: true, labels: {a: b}, driver: d, driver_opts: {a: b}, template_driver: golang}
configs:
  conf: {name: n1, file: ./f, external: {name: n1}, labels: {a: b}, template_driver: golang}
