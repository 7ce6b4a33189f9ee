# shellcheck shell=bash
# Gates that check the source and compile it in other ways, without running it.

# Set by .ci/run.
: "${scratch:?}"

pure_crates=(swarm-types swarm-gossip network-plan swarm-manager swarm-agent swarm-sim docker-api dockerfile go-template
  image-reference lab classroom lab-incident)

format() { cargo fmt --all --check; }

lint() { cargo clippy --workspace --all-targets --quiet -- -D warnings; }

docs() { RUSTDOCFLAGS='-D warnings' cargo doc --workspace --no-deps --lib --quiet; }

scripts() { .ci/check-scripts; }

# Our workflows, and the templates of those that `class ci` generates.
workflows() {
  local templates=crates/lab-teach/src/grader/ci
  actionlint .github/workflows/*.yml "$templates/github.yml"
  sed 's/@NUMBERS@/1, 2/' "$templates/github-shards.yml" | actionlint -
}

# Licences, sources and security advisories of the dependencies. deny.toml has the rules and the exceptions.
dependencies() {
  cargo deny check --hide-inclusion-graph licenses bans sources
  if GIT_TERMINAL_PROMPT=0 timeout 120 cargo deny fetch db 2>"$scratch/fetch"; then
    cargo deny check --hide-inclusion-graph advisories
  else
    tail -n 3 "$scratch/fetch"
    printf '\nSKIPPED advisories: this machine lacks advisory-db\n' >>"$scratch/notes"
  fi
}

wasm() { cargo check --quiet --target wasm32-unknown-unknown "${pure_crates[@]/#/--package=}"; }

# The program for the machine in the book's pages, of 32 bits and another C library: only whether it compiles, so no C compiler is asked.
compiles_for_32_bits() {
  rustup --quiet component add rust-src
  CC_i686_unknown_linux_musl=true AR_i686_unknown_linux_musl=true RUSTC_BOOTSTRAP=1 \
    cargo check --quiet --target i686-unknown-linux-musl --bin swarmlab -Zbuild-std
}

# A build for another operating system stops with our explanation, and with no other error. No C compiler is involved.
other_systems() {
  local target selection
  for target in x86_64-apple-darwin x86_64-pc-windows-gnu; do
    for selection in --bin=swarmlab --workspace; do
      if TARGET_CC=true TARGET_AR=true cargo check --quiet --target "$target" "$selection" 2>"$scratch/refusal"; then return 1; fi
      cat "$scratch/refusal"
      grep -q 'swarmlab needs Linux' "$scratch/refusal"
      if grep -q '^error\[' "$scratch/refusal"; then return 1; fi
    done
  done
}

# Without the page's libraries, a build warns and a release fails. The next build gets them.
without_web_libraries() (
  export CARGO_TARGET_DIR=$scratch/web-libraries
  local log=$scratch/web-libraries.log out
  cargo fetch --quiet --locked

  unshare --net env -u SWARMLAB_WEB_LIBRARIES cargo check --offline --package web-libraries 2>"$log"
  grep "^warning: .*can't get the page's libraries" "$log"

  if unshare --net env -u SWARMLAB_WEB_LIBRARIES SWARMLAB_REQUIRE_WEB_LIBRARIES=1 cargo check --offline --package web-libraries 2>"$log"; then
    return 1
  fi
  grep "^error: .*can't get the page's libraries" "$log"

  out=$(cargo check --quiet --package web-libraries --message-format json-render-diagnostics | packaging/web-libraries-dir)
  grep -q Terminal "$out/files.rs"
)
