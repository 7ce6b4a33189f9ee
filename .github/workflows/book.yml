# Publishes the book, with in-browser labs, to GitHub Pages. It does nothing until "GitHub Actions" is the source in the repository's
# Pages settings. See docs/online-book.md.
name: book

on:
  workflow_dispatch:
  push:
    branches: [main]

permissions: {}

concurrency:
  group: pages

jobs:
  settings:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      pages: read
    outputs:
      source: ${{ steps.pages.outputs.source }}
    steps:
      - id: pages
        name: Check whether Pages is enabled
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          # The request fails in a repository without Pages.
          source=$(gh api "repos/$GITHUB_REPOSITORY/pages" --jq .build_type) || source=none
          echo "source=$source" >>"$GITHUB_OUTPUT"
          if [ "$source" != workflow ]; then
            echo "::notice::The book wasn't published. Under Settings > Pages, choose GitHub Actions as the source, and run this workflow again."
          fi

  book:
    needs: settings
    if: needs.settings.outputs.source == 'workflow'
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    permissions:
      contents: read
      pages: write
      id-token: write
    # The in-browser VM is built from this distribution's packages. Its labs boot inside an emulator, so this job needs no
    # user namespaces, which hosted runners restrict.
    container: debian:bookworm
    environment:
      name: github-pages
      url: ${{ steps.publish.outputs.page_url }}
    steps:
      # The cache key includes the compression method, so zstd must be installed before the cache is restored.
      - run: apt-get update && apt-get install -y --no-install-recommends build-essential ca-certificates curl git zstd
      - uses: actions/checkout@v7
      - uses: actions/setup-node@v7
        with:
          node-version: 26
      - run: |
          curl -fsSL https://sh.rustup.rs | sh -s -- -y --profile minimal
          echo "$HOME/.cargo/bin" >>"$GITHUB_PATH"
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/cache@v6
        with:
          path: ~/.cache/swarmlab-machine
          key: machine-${{ hashFiles('Cargo.lock', 'book/online/*') }}
          restore-keys: machine-
      - run: |
          machine=$(book/online/make)
          SWARMLAB_REQUIRE_WEB_LIBRARIES=1 cargo run --locked -- book build --dest site --online "$machine"
      - uses: actions/upload-pages-artifact@v5
        with:
          path: site
      - id: publish
        uses: actions/deploy-pages@v5
