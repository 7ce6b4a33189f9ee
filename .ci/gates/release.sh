# shellcheck shell=bash
# Gates that build a release and install it.

# Set by .ci/run.
: "${scratch:?}"

# Everything that a release consists of. The later gates use its x86-64 binary.
release() { packaging/build; }

packages_install() { packaging/tests/install; }

prepare_packages_install() { preinstall busybox-static man-db xz-utils; }

packages_on_stock_kernels() { packaging/tests/machines "$1"; }

prepare_packages_on_stock_kernels() { packaging/tests/machines --prepare; }

# Every crate builds from its own package, and `cargo install` works from a Git address.
source_installs() {
  # In a directory that it has used before, Cargo would verify against the crates that it packaged then.
  # Each crate is built without its tests, so Cargo also finds the dependencies that only those use. `lint` can't.
  CARGO_TARGET_DIR=$scratch/packages CARGO_PROFILE_DEV_DEBUG=0 CARGO_BUILD_WARNINGS=deny cargo package --quiet --locked --workspace
  (cd "$scratch" && packages/debug/swarmlab list | grep chapter-16)
  rm -rf "$scratch/packages"
  CARGO_TARGET_DIR=$scratch/git cargo install --quiet --locked --debug --git "file://$PWD" --root "$scratch/installed" swarmlab
  (cd "$scratch" && installed/bin/swarmlab --version | grep -F "($(git -C "$OLDPWD" rev-parse --short=8 HEAD))")
  (cd "$scratch" && installed/bin/swarmlab run chapter-1 --format plain)
}
