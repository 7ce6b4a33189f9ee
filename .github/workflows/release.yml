# Builds a release when a version tag is pushed, and attaches its files to a draft for a maintainer to publish.
name: release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: write

jobs:
  build:
    runs-on: ubuntu-latest
    # The online book's machine is built from this distribution's packages. Building base images and running labs need
    # mounts and namespaces.
    container:
      image: debian:bookworm
      options: --privileged --tmpfs /tmp:exec
    steps:
      - run: apt-get update && apt-get install -y --no-install-recommends build-essential ca-certificates curl gh git procps
      # The setting belongs to the runner's kernel, and a privileged container may change it.
      - name: Allow user namespaces, which Ubuntu restricts
        run: sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: |
          curl -fsSL https://sh.rustup.rs | sh -s -- -y --profile minimal
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - name: Check that the tag matches the version
        run: grep -Fx "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: packaging/build
      - run: packaging/tests/install
      - run: gh release create "$GITHUB_REF_NAME" --draft --title "swarmlab $GITHUB_REF_NAME" --notes "See CHANGELOG.md." dist/*
        env:
          GH_TOKEN: ${{ github.token }}
