# Checks the formatting, lints and runs the tests. `.ci/run` has these gates and more.
name: check

on: [push, pull_request]

permissions:
  contents: read

concurrency:
  group: check-${{ github.ref }}
  cancel-in-progress: true

env:
  # Debug information and incremental builds would fill a runner's disk.
  CARGO_INCREMENTAL: 0
  CARGO_PROFILE_DEV_DEBUG: 0
  # A new Rust release brings new lints, which shouldn't fail an unrelated change.
  RUSTUP_TOOLCHAIN: "1.100"

jobs:
  lint:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal --component clippy,rustfmt
      - run: .ci/run format lint

  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install "$RUSTUP_TOOLCHAIN" --profile minimal
      - name: Allow user namespaces, which Ubuntu restricts
        run: sudo sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
      - run: cargo test --locked --no-fail-fast
        env:
          SWARMLAB_OFFLINE: 1
          SWARMLAB_LONG_TESTS: 1
          # Skipping for any other reason, such as forbidden namespaces, fails the job.
          SWARMLAB_ALLOWED_SKIPS: root,docker-28,docker-29,docker-buildx,docker-compose,dockerd,chromium,ipv6,nft,slirp4netns,tun
