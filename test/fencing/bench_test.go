//go:build integration

package fencing

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/simulated/snmppdu"
	"github.com/quorate/quorate/test/lab"
)

// TestBenchPDU measures what a fence costs above the outlet's own time: ours and Debian's fence_apc_snmp in turns, on PDUs
// of the same kind, both by SNMPv3. With two outlets the agent is timed for what it says, which is not what it did.
func TestBenchPDU(t *testing.T) {
	runs := lab.BenchRuns(t)
	// The outlet's time is not a multiple of the interval at which it is read: that would flatter us.
	odd := func(d time.Duration) time.Duration { return d + rand.N(100*time.Millisecond) }
	const delay = 1500 * time.Millisecond
	ours, theirs := startPDU(t, "apc-rpdu", delay), startPDU(t, "apc-rpdu", delay)
	note := "SNMPv3 authPriv on loopback, outlet takes 1.5 to 1.6 s; above the outlet's time; fence_apc_snmp 4.12.1"
	for _, outlets := range []string{"3", "3,5"} {
		var our, peer []time.Duration
		lies := 0
		for range runs {
			outletTime := odd(delay)
			our = append(our, fenceOurs(t, ours, outlets, outletTime))
			took, lied := fenceTheirs(t, theirs, outlets, outletTime)
			peer = append(peer, took)
			if lied {
				lies++
			}
		}
		name := fmt.Sprintf("fence-pdu-%d-outlets", 1+strings.Count(outlets, ","))
		(&lab.BenchSamples{our, peer}).Publish(t, name, fmt.Sprintf("%s; the agent claimed %d successes that were none", note, lies), 50, 100)
	}
	const quick = 300 * time.Millisecond
	var many []time.Duration
	for range 20 * runs {
		many = append(many, fenceOurs(t, ours, "3,5", odd(quick)))
	}
	(&lab.BenchSamples{many}).Publish(t, "fence-pdu-overhead", "ours alone, two outlets, SNMPv3 authPriv on loopback, outlet takes 0.3 to 0.4 s", 50, 99, 100)
}

// fenceOurs fences once and returns the overhead. The outlets are on again afterwards.
func fenceOurs(t *testing.T, p *pdu, outlets string, delay time.Duration) time.Duration {
	t.Helper()
	prepare(t, p, delay)
	started := time.Now()
	r := fencing.Off(t.Context(), host(device(t, p, "apc-rpdu", outlets, nil)), patient(bound))
	took := time.Since(started)
	for o := range strings.SplitSeq(outlets, ",") {
		if r.Outcome != fencing.Confirmed || p.on(o) {
			t.Fatalf("%s: %s; %s", r.Outcome, r.Reason, p.really(strings.Split(outlets, ",")...))
		}
	}
	return took - delay
}

// fenceTheirs lets the agent fence once, and reports whether its success was none.
func fenceTheirs(t *testing.T, p *pdu, outlets string, delay time.Duration) (overhead time.Duration, lied bool) {
	t.Helper()
	prepare(t, p, delay)
	started := time.Now()
	code, says := agent(t, p, "fence_apc_snmp", append([]string{"-n", outlets, "-o", "off"}, byUser...)...)
	took := time.Since(started)
	if code != 0 {
		t.Fatalf("fence_apc_snmp: exit %d, %s", code, says)
	}
	for o := range strings.SplitSeq(outlets, ",") {
		lied = lied || p.on(o)
	}
	return took - delay, lied
}

// prepare switches all outlets on and sets the time that the next switch takes.
func prepare(t *testing.T, p *pdu, delay time.Duration) {
	t.Helper()
	p.configure(snmppdu.Settings{})
	if r := fencing.On(t.Context(), host(device(t, p, "apc-rpdu", "3,5", nil)), patient(bound)); r.Outcome != fencing.Confirmed {
		t.Fatal(r.Reason)
	}
	p.configure(snmppdu.Settings{SwitchDelay: delay})
}
