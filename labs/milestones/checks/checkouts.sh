# Prints `succeed` if the customers' checkouts of the last two seconds did, and otherwise why not.
# shellcheck shell=sh

# Each report sends a request through the shop, to count the missing orders. Those requests could take all of a broken replica's
# turns in the round robin, and so hide it from the customers. Their failures therefore count too, and each replica gets one.
for _ in 1 2 3; do
  verdict=$(curl -s -m 8 "http://127.0.0.1:8081/?since=$(($(date +%s) - 2))" | awk '
    /^confirmed: / { confirmed = $2 }
    /^failed: / { failed = $2 }
    /^missing: unknown / { sub(/.*:8080: /, ""); sub(/\)$/, ""); reason = $0; failed++ }
    /^last failure: / { sub(/.*:8080: /, ""); reason = $0 }
    END { print !NR ? "no report" : failed ? "they fail with " reason : confirmed ? "succeed" : "no checkout yet" }')
  [ "$verdict" = succeed ] || break
done
printf '%s\n' "$verdict"
