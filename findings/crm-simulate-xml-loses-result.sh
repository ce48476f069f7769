#!/usr/bin/env bash
# Asked what happens if a node fails, crm_simulate of Pacemaker 3 leaves the answer out of its XML, and says "OK".
#
# Pacemaker 3.0.0-2 (Debian 13); 3.0.3 does the same, 2.1.5 has the answer. Two nodes and one resource, with --simulate:
#
#   --output-as=xml                    <cluster_status>, <actions>, <transition>, <revised_cluster_status>, status OK
#   --output-as=xml --node-fail=n2     <cluster_status>, the modification, status OK: no actions, no transition, no outcome
#   --node-fail=n2, as text            has "Revised Cluster Status"
#
# A program that looks for actions concludes that the failure changes nothing. Write the outcome with --save-output, and
# read that file with a second crm_simulate.
#
# Run it as root, with debootstrap: it makes a bare Debian 13 in a temporary folder. No cluster runs.
set -euo pipefail
t=$(mktemp -d)
trap 'rm -rf --one-file-system "$t"' EXIT
chmod 755 "$t"
mkdir -p "$t/etc/dpkg/dpkg.cfg.d"
echo force-unsafe-io >"$t/etc/dpkg/dpkg.cfg.d/quick"
debootstrap --variant=minbase trixie "$t" >/dev/null
printf '#!/bin/sh\nexit 101\n' | install /dev/stdin "$t/usr/sbin/policy-rc.d"
DEBIAN_FRONTEND=noninteractive chroot "$t" apt-get install -qq -y --no-install-recommends pacemaker-cli-utils=3.0.0-2 >/dev/null

cat >"$t/cib.xml" <<-'END'
	<cib crm_feature_set="3.10.0" validate-with="pacemaker-3.9" epoch="1" num_updates="0" admin_epoch="0" have-quorum="1" dc-uuid="1">
	<configuration><crm_config/><nodes><node id="1" uname="n1"/><node id="2" uname="n2"/></nodes>
	<resources><primitive id="svc" class="ocf" provider="pacemaker" type="Dummy"/></resources><constraints/></configuration>
	<status><node_state id="1" uname="n1" in_ccm="true" crmd="online" join="member" expected="member"/>
	<node_state id="2" uname="n2" in_ccm="true" crmd="online" join="member" expected="member"/></status></cib>
END

tells() { # whether the outcome is expected, then options
	local want=$1 got=no out
	shift
	out=$(chroot "$t" crm_simulate --xml-file=/cib.xml --simulate "$@")
	if grep -qi 'revised.cluster.status' <<<"$out"; then got=yes; fi
	printf '%-36s exit 0, tells the outcome: %s\n' "$*" $got
	[ $got = "$want" ] || { echo "this has changed" >&2 && exit 1; }
}
tells yes --output-as=xml
tells no --output-as=xml --node-fail=n2
tells yes --node-fail=n2
