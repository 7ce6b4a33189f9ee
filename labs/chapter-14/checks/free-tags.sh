# Prints a free tag that the learner's script reports as taken, or `right`.
# shellcheck shell=sh
# shellcheck disable=SC2016 # The inner shell expands these.

[ -f /root/tag-is-free.sh ] || { echo missing; exit; }
tags=$(curl -sf http://127.0.0.1:5000/v2/shop/tags/list | cut -d[ -f2)
for tag in 3 12 ta 2.0 shop st.ble; do
  case $tags in *\"$tag\"*) taken=yes ;; *) taken=no ;; esac
  if sh /root/tag-is-free.sh "$tag" > /dev/null 2>&1; then free=yes; else free=no; fi
  if [ "$taken $free" = "no no" ]; then echo "$tag"; exit; fi
done
# Try tags that the real registry lacks. A script that needs more than the mock offers, such as the engine, is exempt.
DOCKER_HOST=unix:///none swarmlab probe mock 5000 '
  free() { sh /root/tag-is-free.sh "$1" > /dev/null 2>&1; }
  if ! free 1 && free 3; then
    for tag in 4 rc stable; do free $tag || { echo "$tag in a registry with the tags 1, 4.1 and v7-rc"; exit; }; done
  fi
  echo right' '/v2/={}' '/v2/shop/tags/list={"name":"shop","tags":["1","4.1","v7-rc"]}' \
  '/v2/shop/manifests/1={}' '/v2/shop/manifests/4.1={}' '/v2/shop/manifests/v7-rc={}'
