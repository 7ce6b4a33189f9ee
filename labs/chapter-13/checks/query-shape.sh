# Says what kind of result the learner's query returns.
# shellcheck shell=sh

[ -s /root/fast.promql ] || { echo empty; exit; }
result=$(promtool query instant http://localhost:9090 "$(cat /root/fast.promql)" 2> /dev/null) || { echo invalid; exit; }
case $result in '{} => '*) echo one ;; '') echo nothing ;; '{'* | [a-z]*'{'*) echo labels ;; *) echo constant ;; esac
