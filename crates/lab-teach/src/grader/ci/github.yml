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
jobs:
  grade:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
      - uses: actions/cache/restore@v6 # Reuse the replays of earlier runs.
        with:
          path: grades/replays
          key: replays-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: replays-
      - name: Allow user namespaces, which Ubuntu restricts
        run: sudo sysctl --ignore --write kernel.apparmor_restrict_unprivileged_userns=0
      - name: Grade
        env:
          REPOSITORIES: ${{ vars.REPOSITORIES }}
          SWARMLAB_URL: ${{ vars.SWARMLAB_URL }}
          TOKEN: ${{ secrets.CLASSROOM_TOKEN }}
        # Limiting a cluster's resources requires root.
        run: sudo --preserve-env=REPOSITORIES,SWARMLAB_URL,TOKEN sh grade.sh
      - uses: actions/cache/save@v6 # An open question fails the job, but its replays are good.
        if: always()
        with:
          path: grades/replays
          key: replays-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: grades
          path: |
            grades
            !grades/replays
