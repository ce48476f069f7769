#!/bin/sh
# Enables Ceph's stretch mode. The OSD hosts must be in the CRUSH data centers north and south.
# Ceph 16 cannot leave stretch mode again, and changes every pool to four replicas.
set -eu
dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT

ceph osd getcrushmap -o "$dir/map"
crushtool -d "$dir/map" -o "$dir/map.txt"
cat >>"$dir/map.txt" <<RULE
rule two_sites {
  id 10
  type replicated
  min_size 1
  max_size 10
  step take north
  step chooseleaf firstn 2 type host
  step emit
  step take south
  step chooseleaf firstn 2 type host
  step emit
}
RULE
crushtool -c "$dir/map.txt" -o "$dir/map"
ceph osd setcrushmap -i "$dir/map"

ceph mon set_location ceph1 datacenter=north
ceph mon set_location ceph2 datacenter=north
ceph mon set_location ceph3 datacenter=south
ceph mon set_location ceph4 datacenter=south
ceph mon set_location ceph5 datacenter=west
ceph mon set election_strategy connectivity
ceph mon enable_stretch_mode ceph5 two_sites datacenter
