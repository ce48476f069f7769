#!/usr/bin/env bash
# When crm_simulate of Pacemaker 3 simulates a node failure, it omits the result from its XML output and reports "OK".
#
# The test uses Pacemaker 3.0.0-2 (Debian 13). Version 3.0.3 behaves the same, and 2.1.5 includes the result.
# With two nodes, one resource and --simulate, the output is:
#
#   --output-as=xml                    <cluster_status>, <actions>, <transition>, <revised_cluster_status>, status OK
#   --output-as=xml --node-fail=n2     <cluster_status>, the modification, status OK: no actions, no transition, no outcome
#   --node-fail=n2, as text            has "Revised Cluster Status"
#
# A program that looks for actions concludes that the failure changes nothing. Write the outcome with --save-output, and
# read that file with a second crm_simulate.
#
# Run this script as root, with debootstrap. It creates a minimal Debian 13 in a temporary directory, and starts no
# cluster.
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

# The first argument is whether the output should include the outcome. The others are options for crm_simulate.
tells() {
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
