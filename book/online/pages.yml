# Publishes the book, with in-browser labs, to GitHub Pages: copy this file to .github/workflows/book.yml, and choose "GitHub Actions"
# as the source in the repository's Pages settings.
name: book

on:
  push:
    branches: [main]

permissions:
  contents: read
  pages: write
  id-token: write

concurrency:
  group: pages

jobs:
  book:
    runs-on: ubuntu-latest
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
          cargo run -- book build --dest site --online "$machine"
      - uses: actions/upload-pages-artifact@v5
        with:
          path: site
      - id: publish
        uses: actions/deploy-pages@v5
