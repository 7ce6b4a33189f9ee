# shellcheck shell=bash
# Gates for `serve`, `console` and the online book.

# Set by .ci/run.
: "${scratch:?}"

# Only Chromium can suspend a tab.
not_in_firefox=(web::a_suspended_tab)
not_in_webkit=(
  web::a_suspended_tab
  # An automated WebKitGTK has no downloads, no profile that outlives it, and no setting for the storage quota.
  workbench::homework::homework_is_done web::homework_from_a_browser web::work_survives_new_editions
  web::a_chapter_is_finished_offline web::work_that_cannot_be_stored web::a_file_that_does_not_fit
)

# Chapters and homework by mouse and by keyboard, a random walk, and axe-core.
workbench_in_browsers() {
  npm ci --prefix .ci --silent --no-audit --no-fund --ignore-scripts
  in_browsers serve:: console:: workbench:: picture::the_picture_works reading:: tablets::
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

# Runs these end-to-end tests in Chromium, Firefox and WebKitGTK. The gate `tests` has run the quick ones in Chromium.
in_browsers() {
  install_programs chromium firefox:firefox-esr nginx:nginx-light WebKitWebDriver:webkit2gtk-driver Xvfb:xvfb
  SWARMLAB_BROWSER=chromium cargo test --test e2e -- --ignored --test-threads="$(nproc)" "$@"
  SWARMLAB_BROWSER=firefox cargo test --test e2e -- --include-ignored --test-threads="$(nproc)" "${not_in_firefox[@]/#/--skip=}" "$@"
  SWARMLAB_BROWSER=webkit cargo test --test e2e -- --include-ignored --test-threads="$(nproc)" "${not_in_webkit[@]/#/--skip=}" "$@"
}
