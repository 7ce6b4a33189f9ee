#!/bin/sh
# Gradescope runs this once, when it builds the image: nothing has to be fetched.
chmod +x "$(dirname "$0")/swarmlab"
"$(dirname "$0")/swarmlab" doctor || true
