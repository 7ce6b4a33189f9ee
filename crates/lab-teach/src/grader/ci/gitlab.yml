# Grades the class, on demand (Build > Pipelines > New pipeline) and on a schedule. Keep this project private.
#
# Settings > CI/CD > Variables:
#   REPOSITORIES  https://gitlab.com/my-school/week-3-{}.git, with {} for the student's id
#   TOKEN         a token with read access to these projects
#   SWARMLAB_URL  the address of @ARCHIVE@, unless grade.sh has it
#
# The runner must be privileged, like those on gitlab.com, because clusters use Linux namespaces.
grade:
  image: debian:trixie
  timeout: 2h
  rules:
    - if: $CI_PIPELINE_SOURCE == "web" || $CI_PIPELINE_SOURCE == "schedule"
  before_script:
    - apt-get update -qq && apt-get install -qq -y --no-install-recommends ca-certificates curl git xz-utils >/dev/null
  script:
    - sh grade.sh
  cache: # Reuse the replays of earlier runs.
    key: replays
    paths: [grades/replays]
    when: always # An open question fails the job, but its replays are good.
  artifacts:
    when: always
    paths: [grades]
    exclude: [grades/replays/**/*]
    reports:
      junit: grades/junit.xml
