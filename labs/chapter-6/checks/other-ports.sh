# Says whether worker1 drops what this node sends to a TCP port and a UDP port that the swarm doesn't use. Nothing listens on
# them, so without a firewall, worker1 refuses both at once.
# shellcheck shell=sh

{
  curl -sS -m 1 http://worker1:2375/ &
  echo | nc -u -w 1 worker1 4790
  wait
} 2>&1 | grep -q refused && echo reachable || echo dropped
