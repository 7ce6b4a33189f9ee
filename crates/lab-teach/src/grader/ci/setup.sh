#!/bin/sh
# Gradescope runs this once, when it builds the image. It downloads only the assignment's images.
chmod +x "$(dirname "$0")/swarmlab"
cd "$(dirname "$0")" || exit 1
for image in @IMAGES@; do ./swarmlab image pull "$image" || exit 1; done
./swarmlab doctor && exit 0
# Grading keeps its disks in memory, so it may work where a student's lab doesn't.
./swarmlab grade trial.md --trusted --assignment assignment --out trial --format gradescope >/dev/null &&
  echo "Grading works nevertheless." && exit 0
cat >&2 <<'END'

swarmlab can't run a cluster in this container, for the reasons above. It needs to create Linux namespaces.
Collect the submissions without an autograder instead. Then choose "Export Submissions", and on your own machine run:
  swarmlab grade submissions.zip
END
exit 1
