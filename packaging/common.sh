# shellcheck shell=bash
# Functions that the scripts in this directory share.

say() { printf '== %s (%s s)\n' "$1" "$SECONDS" >&2; }

# Installs these Debian packages, unless they are installed.
install_packages() {
  dpkg -s "$@" >/dev/null 2>&1 && return
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "$@" >/dev/null
}

debian_architecture() { if [ "$1" = x86_64 ]; then echo amd64; else echo arm64; fi; }

# Installs a minimal Debian system in a directory or a .tar file: RELEASE ARCHITECTURE DESTINATION [MMDEBSTRAP OPTION...].
bootstrap() {
  local release=$1 architecture=$2 destination=$3
  shift 3
  if [ "$architecture" = arm64 ] && [ "$(uname -m)" != aarch64 ]; then
    # The packages' installation scripts run under QEMU.
    mountpoint -q /proc/sys/fs/binfmt_misc || mount -t binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
    [ -e /proc/sys/fs/binfmt_misc/qemu-aarch64 ] ||
      cat /usr/lib/binfmt.d/qemu-aarch64.conf >/proc/sys/fs/binfmt_misc/register
  fi
  rm -rf "$destination"
  mmdebstrap --quiet --variant=minbase --architectures="$architecture" --skip=check/qemu \
    --dpkgopt='path-exclude=/usr/share/locale/*' "$@" "$release" "$destination"
}
