# Grades the class, by hand (Build > Pipelines > New pipeline) and by schedule. This is your own private project.
#
# Settings > CI/CD > Variables:
#   REPOSITORIES  https://gitlab.com/my-school/week-3-{}.git, with {} for the student's id in roster.csv
#   TOKEN         a token that may read these projects
#
# The runner must be privileged, as those of gitlab.com are: clusters are made of namespaces.
grade:
  image: debian:trixie
  timeout: 2h
  rules:
    - if: $CI_PIPELINE_SOURCE == "web" || $CI_PIPELINE_SOURCE == "schedule"
  before_script:
    - apt-get update -qq && apt-get install -qq -y --no-install-recommends ca-certificates git >/dev/null
  script:
    - sh grade.sh
  cache: # what was replayed last time need not be again
    key: replays
    paths: [grades/replays]
  artifacts:
    when: always
    paths: [grades]
    exclude: [grades/replays/**/*]
    reports:
      junit: grades/junit.xml
