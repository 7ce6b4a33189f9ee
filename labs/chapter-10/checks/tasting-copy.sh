# Looks for a copy of tasting.yml that describes the running stack. The task doesn't name the copy.
# shellcheck shell=sh

grep -rlsI VOUCHER /root /home /srv /opt /tmp | head -n 20 | while read -r file; do
  if differences=$(swarmlab probe stack "$file" tasting 2>/dev/null) && [ -z "$differences" ]; then
    echo found
  fi
done | grep -m 1 found || echo none
