# shellcheck shell=bash
# Gates for `serve`, `console` and the online book.

# Set by .ci/run.
: "${scratch:?}"

# Chapters and homework by mouse and by keyboard, a random walk, and axe-core.
workbench_in_browsers() {
  npm ci --prefix .ci --silent --no-audit --no-fund --ignore-scripts
  in_browsers serve:: console:: workbench:: picture::the_picture_works reading::
}

# A swarm inside a web page: its machine is made, or what has changed of it, and readers' clicks work on it.
online_book_in_browsers() {
  local machine
  machine=$(book/online/make)
  node --test tests/online/*.test.mjs
  SWARMLAB_MACHINE=$machine in_browsers web::
}

# Every chapter of the online book passes in the emulator.
labs_in_the_emulator() {
  local machine
  machine=$(book/online/make)
  cargo run --quiet -- book build --dest "$scratch/online" --online "$machine"
  chapters | xargs -n 1 -P "$(nproc)" node tests/online/run.mjs "$scratch/online"
}

# Runs these end-to-end tests in Chromium and in Firefox. The gate `tests` has run the quick ones in Chromium.
in_browsers() {
  install_programs chromium firefox:firefox-esr nginx:nginx-light
  SWARMLAB_BROWSER=chromium cargo test --test e2e -- --ignored --test-threads="$(nproc)" "$@"
  SWARMLAB_BROWSER=firefox cargo test --test e2e -- --include-ignored --test-threads="$(nproc)" "$@"
}
