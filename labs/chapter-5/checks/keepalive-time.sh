# Prints the longest TCP keepalive time among the tasks of `web`. The kernel's default is 7200.
# shellcheck shell=sh
# shellcheck disable=SC2046 # Each ID becomes an argument.

docker inspect --format '{{json .Spec.ContainerSpec.Sysctls}}' $(docker service ps --quiet --filter desired-state=running web) |
  sed 's/.*"net.ipv4.tcp_keepalive_time":"\([0-9]*\)".*/\1/; s/^[^0-9].*/7200/' | sort -n | tail -n 1
