//go:build integration

package security

import (
	"flag"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/witness/adminapi"
)

var clusterCount = flag.Int("clusters", 1000,
	"number of clusters that TestApplyMany configures (with more, a leader change fails the test)")

// largeConfig returns a configuration with n clusters in one DNS zone. Each cluster has two hosts,
// and each host has a fence device with a secret.
func largeConfig(n int) string {
	var devices, hosts, clusters strings.Builder
	for i := range 2 * n {
		ip := fmt.Sprintf("127.89.%d.%d", i/250, i%250+1)
		fmt.Fprintf(&devices, "- {name: bmc%d, driver: redfish, settings: {url: 'https://%s:1', user: fence, "+
			"password: secret-%040[1]d}}\n", i, ip)
		fmt.Fprintf(&hosts, "- {name: h%d, addresses: [%s], fence: [{level: 1, device: bmc%[1]d}]}\n", i, ip)
	}
	for i := range n {
		fmt.Fprintf(&clusters, "- {name: c%d, kind: patroni, zone: db.example.org, members: [{name: a, host: h%d}, "+
			"{name: b, host: h%d}]}\n", i, 2*i, 2*i+1)
	}
	return fmt.Sprintf(
		"zones: [{name: db.example.org, ns: [{name: ns1, address: 127.0.0.1}]}]\ndevices:\n%shosts:\n%sclusters:\n%s",
		&devices, &hosts, &clusters,
	)
}

// TestApplyMany applies a large configuration, and then changes it through each of the other
// witnesses.
func TestApplyMany(t *testing.T) {
	r := newAccessFixture(t, true, "fencing: {allow_local: true}")
	run := func(witnessIndex int, in, want string, args ...string) {
		t.Helper()
		began := time.Now()
		r.ExpectCtl(t, 0, want, in, append(args, "--server", r.Nodes[witnessIndex].URL())...)
		t.Logf("%v of %d bytes: %s", args, len(in), time.Since(began))
	}
	// waitForTerm waits until a witness has applied all entries, and returns its Raft term.
	waitForTerm := func(witnessIndex int) uint64 {
		var s adminapi.StatusBody
		r.eventually("status", func() error {
			return r.admin.atWitness(witnessIndex).checkStatus(200, "GET", "/v1/status?consistent=1", "", &s)
		})
		return s.Term
	}
	config := largeConfig(*clusterCount)
	firstTerm := waitForTerm(0)
	run(0, config, fmt.Sprintf("applied: %d changes", 5**clusterCount+1), "apply", "-f", "-")
	waitForTerm(1)
	run(1, strings.Replace(config, "kind: patroni", "kind: patroni, fast_failover: observe", 1), "applied: 1 change,",
		"apply", "--prune", "-f", "-")
	waitForTerm(2)
	run(2, "hosts: [{name: spare, addresses: [127.90.0.1]}]", "applied: 1 change,", "apply", "-f", "-")
	run(0, "", "", "status")
	run(0, "", "c0", "cluster", "list")
	for _, path := range []string{"/metrics", "/v1/drift", "/v1/config", "/v1/fences"} {
		began := time.Now()
		r.admin.expectResponse(200, "", "GET", path, "")
		t.Logf("%s: %s", path, time.Since(began))
	}
	// A busy machine alone may cause a leader change, so the default run tolerates one.
	if last := waitForTerm(0); last != firstTerm && *clusterCount > 1000 {
		t.Errorf("the term went from %d to %d", firstTerm, last)
	}
}
