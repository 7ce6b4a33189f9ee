# shellcheck shell=bash
# Gates for `serve`, `console` and the online book.

# Set by .ci/run.
: "${cache:?}"

# Only Chromium can suspend a tab, or change the storage quota of an open page.
not_in_firefox=(web::a_suspended_tab web::an_old_snapshot)
not_in_webkit=(
  "${not_in_firefox[@]}"
  # An automated WebKitGTK has no downloads, no profile that outlives it, and no setting for the storage quota.
  workbench::homework::homework_is_done web::homework_from_a_browser web::work_survives_new_editions
  web::a_chapter_is_finished_offline web::work_that_cannot_be_stored web::a_file_that_does_not_fit
)

# These open no browser, and the gate `tests` runs them.
without_browser=(console::pages_receive_updates serve::a_command_that_may_fail serve::a_page_runs_its_steps
  serve::commands_reach_a_published_port serve::only_pages_of_the_book)

# Chapters and homework by mouse and by keyboard, a random walk, and axe-core.
workbench_in_browsers() { in_browser "$1" serve:: console:: workbench:: picture::the_picture_works reading:: tablets::; }

prepare_workbench_in_browsers() {
  install_npm_packages
  install_browsers
  build_tests
}

# A swarm inside a web page: readers' clicks work on it. Each page keeps two CPUs busy, because it compiles while it emulates.
online_book_in_browsers() { tests_at_once=$((($(nproc) + 1) / 2)) SWARMLAB_MACHINE=$cache/online-machine in_browser "$1" web::; }

prepare_online_book_in_browsers() {
  make_online_machine
  node --test tests/online/*.test.mjs
  install_browsers
  build_tests
}

# Every chapter of the online book passes in the emulator.
labs_in_the_emulator() { node tests/online/run.mjs "$cache/online-book" "$1"; }

prepare_labs_in_the_emulator() {
  make_online_machine
  rm -rf "$cache/online-book"
  cargo run --quiet -- book build --dest "$cache/online-book" --online "$cache/online-machine"
}

# The gates use a copy, because every run of `make` replaces its output.
make_online_machine() {
  local machine
  machine=$(book/online/make)
  rm -rf "$cache/online-machine"
  cp -r "$machine" "$cache/online-machine"
}

install_browsers() { install_programs chromium firefox:firefox-esr nginx:nginx-light WebKitWebDriver:webkit2gtk-driver Xvfb:xvfb; }

# Runs end-to-end tests: BROWSER FILTER... The gate `tests` has run the quick ones in Chromium.
in_browser() {
  local selection
  case $1 in
    chromium) selection=(--ignored) ;;
    firefox) selection=(--include-ignored "${not_in_firefox[@]/#/--skip=}") ;;
    webkit) selection=(--include-ignored "${not_in_webkit[@]/#/--skip=}") ;;
  esac
  prefer_release
  SWARMLAB_BROWSER=$1 some_tests --test e2e -- "${selection[@]}" "${without_browser[@]/#/--skip=}" \
    --test-threads="${tests_at_once:-$(nproc)}" "${@:2}"
}
