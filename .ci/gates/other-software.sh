# shellcheck shell=bash
# Gates that run swarmlab together with real registries, images, Kubernetes and Docker.

# Set by .ci/run.
: "${cache:?}" "${release:?}" "${scratch:?}" "${user:?}"

# The registry client against a real registry and a real proxy, on loopback.
images_pull_from_a_registry() { some_tests -p registry-client --test main -- --ignored distribution::; }

prepare_images_pull_from_a_registry() {
  install_programs docker-registry tinyproxy:tinyproxy-bin
  cargo test --quiet --no-run -p registry-client --test main
}

# Real software and the book's sections with it, in images pulled by an ordinary user from a registry on loopback.
real_software_runs() { tests/real-software/run "$release" "$user" "$cache/traefik-3.7/bin/traefik"; }

prepare_real_software_runs() {
  preinstall buildah debian-archive-keyring docker-registry mmdebstrap uidmap
  conda_environment traefik-3.7 traefik=3.7
}

# A real Kubernetes API server accepts what `export kubernetes` writes.
kubernetes_accepts_exports() { PATH=$PATH:$cache/kubernetes-1.34/bin some_tests -p kubernetes-export --test api_server -- --ignored; }

prepare_kubernetes_accepts_exports() {
  conda_environment kubernetes-1.34 kubernetes-server=1.34 kubernetes-client=1.34 etcd
  cargo test --quiet --no-run -p kubernetes-export --test api_server
}

# The Job that `class ci --for kubernetes` writes grades a class in containers of the release's image.
grading_in_shards() (
  start_docker "$scratch/shards"
  trap 'kill "$(cat "$scratch/shards/pid")"; wait' EXIT
  DOCKER_HOST=unix://$scratch/shards/docker.sock packaging/tests/shards
)

# An exam in the two shards of the Compose file, with the release's image.
hosting_in_shards() (
  start_docker "$scratch/hosting" tests/oracle/with-docker
  trap 'kill "$(cat "$scratch/hosting/pid")"; wait' EXIT
  inside=(nsenter --net --target "$(cat "$scratch/hosting/pid")")
  "${inside[@]}" ip link set lo up
  DOCKER_HOST=unix://$scratch/hosting/docker.sock "${inside[@]}" packaging/tests/hosted-shards
)

prepare_hosting_in_shards() { tests/oracle/with-docker --directory; }

# The README's command for nodes in containers, which testcontainers starts.
chapter_in_containers() (
  start_docker "$scratch/chapter"
  trap 'kill "$(cat "$scratch/chapter/pid")"; wait' EXIT
  DOCKER_HOST=unix://$scratch/chapter/docker.sock cargo run --quiet --features docker -- run chapter-1 --engine docker
)

prepare_chapter_in_containers() { cargo build --quiet --features docker; }

# The README's two commands pass in a container, with --privileged and with the options that swarmlab recommends.
readme_in_docker() (
  # Debian 12's Docker can't do --privileged where root lacks a capability.
  start_docker "$scratch/readme" tests/oracle/with-docker
  trap 'kill "$(cat "$scratch/readme/pid")"; wait' EXIT
  DOCKER_HOST=unix://$scratch/readme/docker.sock tests/in-docker
)

prepare_readme_in_docker() {
  preinstall debian-archive-keyring mmdebstrap
  tests/oracle/with-docker --directory
  cargo build --quiet
  build_tests
}

# A lab whose nodes are containers of the learner's own Docker stops, resumes, uses the image cache and runs chapters.
labs_in_containers() (
  home=$scratch/docker
  some_tests --features docker --test e2e -- own_docker::

  start_docker "$home"
  trap 'kill "$(cat "$scratch/docker/pid")"; wait' EXIT
  for chapter in 1 2 5; do
    DOCKER_HOST=unix://$home/docker.sock "$release" run "$chapter" --engine docker --format plain
  done
  [ -z "$(curl --silent --unix-socket "$home/docker.sock" 'http://docker/containers/json?all=1' | jq -r '.[].Names[]')" ]
)

prepare_labs_in_containers() {
  cargo clippy --quiet --all-targets --features docker -- -D warnings
  cargo test --quiet --no-run --features docker --test e2e
}

# Starts Docker Engine on a network of its own, with its files and socket in a directory: DIRECTORY [WRAPPER].
start_docker() {
  local home=$1
  mkdir -p "$home"
  "${@:2}" unshare --net dockerd --data-root "$home/data" --exec-root "$home/exec" --pidfile "$home/pid" \
    -H "unix://$home/docker.sock" >"$home/log" 2>&1 &
  curl --silent --show-error --retry 60 --retry-delay 1 --retry-all-errors --unix-socket "$home/docker.sock" http://docker/_ping
}
