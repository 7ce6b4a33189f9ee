# shellcheck shell=bash
# Prepares the machine for the gates. It installs programs and adds one user. Everything else changes only the mount namespace
# that .ci/run has for itself.

# Set by .ci/run.
: "${cache:?}" "${user:?}"

# Pinned programs, so that results don't depend on the machine's. /opt is visible to every user and inside a lab's nodes.
pinned=(actionlint=1.7.12 docker-cli=28.3.1 cargo-deny=0.19.0 shellcheck=0.11.0)
# The second version of Docker's CLI is installed as `docker-29`.
pinned_29=(docker-cli=29.5.2 docker-buildx=0.34.1 docker-compose=5.5.1)
tools=/opt/swarmlab-ci/$(echo "${pinned[*]} ${pinned_29[*]}" | sha256sum | cut -c 1-12)
export PATH=$tools:$PATH

machine() {
  install_programs chromium curl dockerd:docker.io git ip:iproute2 iptables jq mke2fs:e2fsprogs nft:nftables openssl ping:iputils-ping ps:procps slirp4netns
  if [ ! -x "$tools/shellcheck" ]; then
    conda_environment "tools-${tools##*/}" "${pinned[@]}"
    conda_environment "docker-${tools##*/}" "${pinned_29[@]}"
    install -d -m 755 "${tools%/*}" "$tools"
    install -m 755 "$cache/docker-${tools##*/}/bin/docker" "$tools/docker-29"
    install -m 755 "$cache/docker-${tools##*/}"/bin/docker-{buildx,compose} "$tools"
    install -m 755 "$cache/tools-${tools##*/}"/bin/{actionlint,docker,cargo-deny,shellcheck} "$tools"
  fi
  rustup target add wasm32-unknown-unknown x86_64-apple-darwin x86_64-pc-windows-gnu >/dev/null 2>&1 || true
  install_npm_packages
  id "$user" >/dev/null 2>&1 || useradd -m "$user"
  # Installing Docker may have started it.
  hide_docker

  # Cargo never deletes what it built for earlier commits.
  if [ "$(du -sm "$CARGO_TARGET_DIR" 2>/dev/null | cut -f 1)" -gt 30000 ] 2>/dev/null; then rm -rf "$CARGO_TARGET_DIR"; fi
}

# Installs the Debian packages of the programs that are missing: PROGRAM[:PACKAGE]...
install_programs() {
  local wanted missing=()
  for wanted in "$@"; do command -v "${wanted%:*}" >/dev/null || missing+=("${wanted#*:}"); done
  [ ${#missing[@]} -gt 0 ] || return 0

  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null
}

# The pages' tests need axe-core.
install_npm_packages() { npm ci --prefix .ci --silent --no-audit --no-fund --ignore-scripts; }

# Installs Debian packages as the scripts in packaging/ do, so that those find nothing left to install.
preinstall() { bash -ec '. packaging/common.sh; install_packages "$@"' -- "$@"; }

# Creates the conda-forge environment NAME with these packages, unless it exists.
conda_environment() {
  local prefix=$cache/$1
  shift
  [ ! -e "$prefix/complete" ] || return 0
  command -v micromamba >/dev/null || { echo "micromamba is needed to install $*" >&2; return 1; }
  rm -rf "$prefix"
  micromamba create --quiet --yes --prefix "$prefix" --override-channels --channel conda-forge "$@"
  touch "$prefix/complete"
}

# Hides the machine's own Docker, which keeps running. A gate's dockerd would otherwise share its containerd.
hide_docker() {
  local directory
  for directory in /run/containerd /run/docker; do
    if [ -d "$directory" ]; then mount -t tmpfs -o mode=711 hidden "$directory"; fi
  done
  if [ -S /run/docker.sock ]; then mount --bind /dev/null /run/docker.sock; fi
}

# Provides a /dev/net/tun that ordinary users may open, as udev does.
provide_tun() {
  [ -c /dev/net/tun ] || return 0
  mount -t tmpfs -o mode=755 devices /dev/net
  mknod -m 666 /dev/net/tun c 10 200
}
