# Prints `succeed` if the customers' checkouts of the last two seconds did, and otherwise why not.
# shellcheck shell=sh

curl -s -m 8 "http://127.0.0.1:8081/?since=$(($(date +%s) - 2))" | awk '
  /^confirmed: / { confirmed = $2 }
  /^failed: / { failed = $2 }
  /^last failure: / { sub(/.*:8080: /, ""); reason = $0 }
  END { print !NR ? "no report" : failed ? "they fail with " reason : confirmed ? "succeed" : "no checkout yet" }'
