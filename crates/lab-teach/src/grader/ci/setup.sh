#!/bin/sh
# Gradescope runs this once, when it builds the image. Nothing has to be downloaded.
chmod +x "$(dirname "$0")/swarmlab"
"$(dirname "$0")/swarmlab" doctor || true
