# shellcheck shell=bash
# The gate that keeps released Rust items working.

# Set by .ci/run.
: "${cache:?}" "${scratch:?}"

releases=(76202cc 279f2090 2b8f73f3 e53e8ebc)
# The crates that ARCHITECTURE.md declares internal.
internal_crates=(atomic-file lab-cluster lab-host lab-images lab-learner lab-runner lab-sandbox lab-teach lab-tui lab-web machine-check web-libraries)
semver_checks_version=0.51.0
# A finding that breaks nothing: both traits are implemented for every type with the same bounds.
accepted_finding='trait container_runtime::Kept gained ContainerMetadata '

# Code that was written against a release still compiles, as far as `cargo semver-checks` can tell.
released_api_is_kept() {
  local root=$cache/semver-checks-$semver_checks_version commit baseline file crate failed=0
  [ -x "$root/bin/cargo-semver-checks" ] || CARGO_TARGET_DIR=$scratch/semver-checks CARGO_PROFILE_DEV_DEBUG=0 \
    cargo install --quiet --debug --locked --root "$root" "cargo-semver-checks@$semver_checks_version"
  for crate in "${internal_crates[@]}"; do
    grep -q '^//! This crate is internal' "crates/$crate/src/lib.rs" || { echo "$crate must say that it is internal"; return 1; }
  done
  describe_api . "$scratch/api"

  for commit in "${releases[@]}"; do
    baseline=$cache/api-$commit-$(rustc --version | cut -d ' ' -f 2)
    if [ ! -d "$baseline" ]; then
      git archive --prefix "$commit/" "$commit" | tar -xm -C "$scratch"
      describe_api "$scratch/$commit" "$baseline"
    fi

    for file in "$baseline"/*.json; do
      crate=$(basename "$file" .json)
      [[ " ${internal_crates[*]} " != *" ${crate//_/-} "* ]] || continue
      echo "$crate against $commit"
      PATH=$root/bin:$PATH compare_api "$file" "$scratch/api/$crate.json" || failed=1
    done
  done
  return $failed
}

# Compares two descriptions of a crate: BASELINE CURRENT.
compare_api() {
  local report findings
  if report=$(cargo semver-checks --release-type minor --baseline-rustdoc "$1" --current-rustdoc "$2"); then return 0; fi

  findings=$(sed -n '/^Failed in:$/,/^$/s/^  //p' <<<"$report")
  if [ -z "$findings" ] || grep -qvF "$accepted_finding" <<<"$findings"; then
    echo "$report"
    return 1
  fi
  echo "accepted: $findings"
}

# Writes rustdoc's JSON for every library of a workspace: SOURCE DESTINATION. Left to itself, `cargo semver-checks` would
# compile the dependencies again for each crate.
describe_api() {
  local flags='-Z unstable-options --output-format json --document-private-items --document-hidden-items --cap-lints allow'
  local target=$cache/api-target
  (
    cd "$1" || exit
    # Cargo would take another checkout's crates for these, if their files are older.
    cargo clean --quiet --workspace --target-dir "$target"
    rm -rf "$target/doc"
    RUSTC_BOOTSTRAP=1 RUSTDOCFLAGS=$flags cargo doc --quiet --locked --workspace --lib --no-deps --target-dir "$target"
  )
  mv "$target/doc" "$2"
}
