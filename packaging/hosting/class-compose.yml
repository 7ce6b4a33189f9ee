# Hosts an assignment or an exam in two shards. Each has its own port, half of the roster, and its own page for the teacher.
#
#   FOLDER=~/course/final ADDRESS=labs.example.edu docker compose -f class-compose.yml up
#
# The shards share the folder, so their marks end up in one gradebook. To use two machines, give each a copy of the folder, run
# `... up shard1` on one and `... up shard2` on the other, and then copy one `gradebook` into the other.
name: swarmlab-class

x-shard: &shard
  image: swarmlab
  # A seat needs namespaces, cgroups and a loop device.
  privileged: true
  restart: unless-stopped
  stop_grace_period: 70s
  working_dir: /class

services:
  shard1:
    <<: *shard
    command: swarmlab class open --host --shard 1/2 --url https://${ADDRESS:?}:7781
    ports: ["7781:7788"]
    volumes: ["${FOLDER:?}:/class", "shard1:/root"]
  shard2:
    <<: *shard
    command: swarmlab class open --host --shard 2/2 --url https://${ADDRESS:?}:7782
    ports: ["7782:7788"]
    volumes: ["${FOLDER:?}:/class", "shard2:/root"]

# The links and the students' disks.
volumes:
  shard1:
  shard2:
