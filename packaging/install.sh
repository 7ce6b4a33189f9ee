#!/bin/sh
# Installs swarmlab, with its man pages and shell completions, after verifying its checksum.
set -eu

# packaging/build fills in these two.
version=
address=

usage() {
  cat <<END
Usage: sh install.sh [--prefix DIR] [--from DIR_OR_URL]

  --prefix  Where to install [default: ~/.local, or /usr/local for root]
  --from    Where the archive and SHA256SUMS are [default: ${address:-the directory of this script}]
END
}

fail() {
  echo "install.sh: $1" >&2
  exit 1
}

# Copies one file of the release to the working directory.
get() {
  case $from in
    http://* | https://*)
      if command -v curl >/dev/null; then
        curl --fail --silent --show-error --location --retry 3 --output "$work/$1" "$from/$1"
      elif command -v wget >/dev/null; then
        wget --no-verbose --output-document="$work/$1" "$from/$1"
      else
        fail "downloading needs curl or wget; install one of them"
      fi || fail "couldn't download $from/$1; check the address and your connection"
      ;;
    *) cp "$from/$1" "$work/$1" 2>/dev/null || fail "$1 isn't in $from; download it there, or pass --from" ;;
  esac
}

# Nothing runs until the last line, so a script that was only partly downloaded does nothing.
main() {
  prefix=${HOME:-}/.local
  [ "$(id -u)" != 0 ] || prefix=/usr/local
  from=${address:-$(dirname "$0")}
  while [ $# -gt 0 ]; do
    case $1 in
      --prefix | --from)
        [ $# -gt 1 ] || fail "$1 needs a value"
        if [ "$1" = --prefix ]; then prefix=$2; else from=${2%/}; fi
        shift 2
        ;;
      -h | --help) usage && return ;;
      *) usage >&2 && exit 2 ;;
    esac
  done

  [ -n "$version" ] || fail "this is the template; use the install.sh of a release"
  [ "$(uname -s)" = Linux ] || fail "swarmlab needs Linux: on macOS or Windows, use its container image or the online book"
  case $(uname -m) in
    x86_64 | amd64) name=swarmlab-$version-linux-x86_64 ;;
    aarch64 | arm64) name=swarmlab-$version-linux-aarch64 ;;
    *) fail "there are binaries only for x86-64 and arm64, not for $(uname -m); use the online book" ;;
  esac
  for program in sha256sum tar xz; do
    command -v "$program" >/dev/null || fail "$program is missing; install it with your package manager"
  done

  work=$(mktemp -d)
  trap 'rm -rf "$work"' EXIT
  get SHA256SUMS
  get "$name.tar.xz"
  expected=$(tr -d '\r' <"$work/SHA256SUMS" | sed -n "s/^\([0-9a-f]*\) [ *]$name\.tar\.xz\$/\1/p")
  [ -n "$expected" ] || fail "SHA256SUMS doesn't list $name.tar.xz; take both files from release $version"
  [ "$(sha256sum <"$work/$name.tar.xz" | cut -d ' ' -f 1)" = "$expected" ] ||
    fail "$name.tar.xz doesn't match its checksum, so nothing was installed; download it again"

  umask 022
  tar -xJf "$work/$name.tar.xz" -C "$work"
  { mkdir -p "$prefix/bin" "$prefix/share" && [ -w "$prefix/bin" ] && [ -w "$prefix/share" ]; } 2>/dev/null ||
    fail "can't write to $prefix; choose another --prefix, or use sudo"
  cp -R "$work/$name/share/." "$prefix/share"
  # Renaming replaces an older version even while it is running.
  cp "$work/$name/bin/swarmlab" "$prefix/bin/.swarmlab.new"
  mv -f "$prefix/bin/.swarmlab.new" "$prefix/bin/swarmlab"

  echo "Installed $("$prefix/bin/swarmlab" --version) in $prefix/bin."
  case :$PATH: in
    *:"$prefix/bin":*) ;;
    *) echo "That directory isn't on your PATH. To add it in this shell, run: export PATH=\"$prefix/bin:\$PATH\"" ;;
  esac
  echo "Next, run \`swarmlab doctor\` to check this machine, and \`swarmlab serve\` to open the book."
}

main "$@"
