# A stack with names and settings that Kubernetes would refuse if they were copied as they are.
services:
  web:
    image: shop:2
    hostname: "{{.Node.Hostname}}-web"
    command: [sh, -c, "echo $$(date) $$$$"]
    environment: {EMPTY: "", UNSET: , "a.b-c": 1, "größe": 2, SLOT: "{{.Task.Slot}}", ANSWER: "no", MODE: "0644"}
    ports: ["8080:80", "8081:80", "53:53/udp", "53:53", "9000", {target: 443, published: 443, mode: host}]
    dns: [10.0.0.1, 10.0.0.2, 10.0.0.3, 10.0.0.4]
    dns_search: [Example.com., a_b!]
    extra_hosts: ["db.example.com:10.0.0.9", "gateway:host-gateway", "six:::1"]
    tmpfs: [/run, "/tmp:size=1m"]
    labels: {tier: front, "two\nlines": x}
    cap_add: [CAP_NET_ADMIN]
    user: "1000:staff"
    init: true
    tty: true
    healthcheck: {test: curl -f localhost, start_period: 5s, start_interval: 1s}
    networks:
      front: {aliases: [www, shop.example.com, back_end]}
      back: {aliases: [www], ipv4_address: 10.1.0.5}
    secrets: [db_key, {source: db_key, target: again, uid: "1000", mode: 0400}, db-key]
    configs: [{source: menu, target: /a}, {source: menu, target: /b}]
    volumes:
      - data:/data
      - data:/backup:ro
      - /:/host:ro,rslave
      - /cache
      - {type: tmpfs, target: /run, tmpfs: {size: 1000000}}
    deploy:
      replicas: 2
      labels:
        traefik.http.routers.web.rule: Host(`shop.example.com`)
        traefik.http.middlewares.redirect-to-https.redirectscheme.permanent: "true"
      restart_policy: {condition: on-failure, delay: 5s}
      rollback_config: {parallelism: 2}
      resources: {limits: {cpus: "0.5", memory: 64M, pids: 100}}
      placement:
        constraints: [node.labels.disk == fast ssd, node.platform.os == linux, node.hostname != w1]
        preferences: [{spread: node.labels.zone}, {spread: node.labels.zone}]
  back_end: {image: b, hostname: back.example.com}
  back-end: {image: b, hostname: back}
  1st: {image: b, deploy: {mode: global, update_config: {order: start-first, parallelism: 0}}}
  web-published: {image: b, healthcheck: {disable: true}}
  a_service_whose_name_is_longer_than_the_sixty_three_characters_of_a_label: {image: b, ports: ["1:1"]}
  migrate: {image: b, deploy: {mode: replicated-job, restart_policy: {condition: none}}}
  retry: {image: b, deploy: {mode: global-job, restart_policy: {max_attempts: 3}}}
networks:
  front:
  back: {driver_opts: {encrypted: ""}}
volumes:
  data: {driver_opts: {type: nfs}}
configs:
  menu: {file: everything.yml}
secrets:
  db_key: {external: true}
  db-key: {external: true}
