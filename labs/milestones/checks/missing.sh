# Prints how many of their confirmed orders the customers miss.
# shellcheck shell=sh

curl -s -m 8 http://127.0.0.1:8081/ | awk '/^missing: / { missing = $2 } END { print NR ? missing : "no report" }'
