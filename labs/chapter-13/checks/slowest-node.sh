# Prints `shown` if the saved result covers the three workers and has the slow one as its slowest.
# shellcheck shell=sh

awk -F ' => ' 'NF == 2 && $1 ~ /worker1/ { one = 1 } NF == 2 && $1 ~ /worker2/ { two = 1 }
$2 ~ /^[0-9]/ { value = $2 + 0; if ($1 ~ /worker3/) { if (value > slow) slow = value } else if (value > rest) rest = value }
END { if (one && two && slow > rest) print "shown" }' /root/latency
