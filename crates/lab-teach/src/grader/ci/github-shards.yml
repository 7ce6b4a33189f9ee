# Grades the class, on demand and every night. Keep this repository private, because students must not see it.
#
# Settings > Secrets and variables > Actions:
#   variable REPOSITORIES    https://github.com/my-school/week-3-{}.git, with {} for the student's id or GitHub login
#   secret CLASSROOM_TOKEN   a token with read access to these repositories
#   variable SWARMLAB_URL    the address of @ARCHIVE@, unless grade.sh has it
name: Grade
on:
  workflow_dispatch:
  schedule:
    - cron: "17 3 * * *"
permissions:
  contents: read
env:
  SWARMLAB_URL: ${{ vars.SWARMLAB_URL }}
jobs:
  fetch:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - run: sh grade.sh fetch
        env:
          REPOSITORIES: ${{ vars.REPOSITORIES }}
          TOKEN: ${{ secrets.CLASSROOM_TOKEN }}
      # Every shard must see the same submissions. An artifact would follow a student's links, but an archive doesn't.
      - run: tar -cf submissions.tar submissions
      - uses: actions/upload-artifact@v7
        with: { name: submissions, path: submissions.tar }
  shard:
    needs: fetch
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        shard: [@NUMBERS@]
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with: { name: submissions }
      - name: Allow user namespaces, which Ubuntu restricts
        run: sudo sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
      # Limiting a cluster's resources requires root.
      - run: tar -xf submissions.tar && sudo --preserve-env=SWARMLAB_URL sh grade.sh shard ${{ matrix.shard }}
      - run: tar -cf shard-${{ matrix.shard }}.tar shards
      - uses: actions/upload-artifact@v7
        with:
          name: shard-${{ matrix.shard }}
          path: shard-${{ matrix.shard }}.tar
  merge:
    needs: shard
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with: { merge-multiple: true }
      - run: for archive in submissions.tar shard-*.tar; do tar -xf "$archive"; done && sh grade.sh merge
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: grades
          path: |
            grades
            !grades/replays
