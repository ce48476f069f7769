#!/bin/sh
# Compares Quorate's DNS server with Debian's NSD, Knot and gdnsd. In each round, the servers take
# turns answering the same queries for the same zone on one CPU core. Each measurement is printed
# as one line and appended to out/bench.jsonl. The script then compares how soon a failover appears
# in the DNS responses of Quorate, gdnsd and PowerDNS.
#
# QUORATE_BENCH_RUNS sets the number of rounds. The default is 5.
set -eu
cd "$(dirname "$0")/.."

QUORATE_PACKAGES="gdnsd dnsperf pdns-server pdns-backend-bind" test/install.sh
mkdir -p out
QUORATE_BENCH_RUNS=${QUORATE_BENCH_RUNS:-5}
export QUORATE_BENCH_RUNS
exec "${GO:-go}" test -tags integration -count=1 -timeout 60m -run '^TestBench' -v ./test/dns
