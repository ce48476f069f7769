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

// TestBenchPDU measures how much time fencing takes in addition to the outlet's switching time. It
// alternates between our driver and Debian's fence_apc_snmp, on PDUs of the same model and with
// SNMPv3. With two outlets, the agent is timed until it reports success, although it has not
// switched both.
func TestBenchPDU(t *testing.T) {
	runs := lab.BenchRuns(t)
	// The switching time must not be a multiple of our polling interval, which would favor our
	// driver.
	addJitter := func(d time.Duration) time.Duration { return d + rand.N(100*time.Millisecond) }
	const delay = 1500 * time.Millisecond
	ourPDU, agentPDU := startPDU(t, "apc-rpdu", delay), startPDU(t, "apc-rpdu", delay)
	note := "SNMPv3 authPriv on loopback, outlet takes 1.5 to 1.6 s; above the outlet's time; fence_apc_snmp 4.12.1"
	for _, outlets := range []string{"3", "3,5"} {
		var ourOverheads, agentOverheads []time.Duration
		falseSuccesses := 0
		for range runs {
			outletTime := addJitter(delay)
			ourOverheads = append(ourOverheads, measureOurDriver(t, ourPDU, outlets, outletTime))
			took, isFalseSuccess := measureFenceAgent(t, agentPDU, outlets, outletTime)
			agentOverheads = append(agentOverheads, took)
			if isFalseSuccess {
				falseSuccesses++
			}
		}
		name := fmt.Sprintf("fence-pdu-%d-outlets", 1+strings.Count(outlets, ","))
		(&lab.BenchSamples{ourOverheads, agentOverheads}).Publish(t, name,
			fmt.Sprintf("%s; the agent claimed %d successes that were none", note, falseSuccesses), 50, 100)
	}
	const shortDelay = 300 * time.Millisecond
	var overheads []time.Duration
	for range 20 * runs {
		overheads = append(overheads, measureOurDriver(t, ourPDU, "3,5", addJitter(shortDelay)))
	}
	(&lab.BenchSamples{overheads}).Publish(t, "fence-pdu-overhead",
		"ours alone, two outlets, SNMPv3 authPriv on loopback, outlet takes 0.3 to 0.4 s", 50, 99, 100)
}

// measureOurDriver powers the outlets off with our driver, and returns the time that this took
// beyond the switching delay.
func measureOurDriver(t *testing.T, p *pdu, outlets string, delay time.Duration) time.Duration {
	t.Helper()
	resetOutlets(t, p, delay)
	started := time.Now()
	r := fencing.Off(t.Context(), newHost(openDevice(t, p, "apc-rpdu", outlets, nil)), generousTiming(testTimeout))
	took := time.Since(started)
	for o := range strings.SplitSeq(outlets, ",") {
		if r.Outcome != fencing.Confirmed || p.isOutletOn(o) {
			t.Fatalf("%s: %s; %s", r.Outcome, r.Reason, p.describeOutlets(strings.Split(outlets, ",")...))
		}
	}
	return took - delay
}

// measureFenceAgent powers the outlets off with fence_apc_snmp. It returns the time that this took
// beyond the switching delay, and whether the agent reported success while an outlet was still on.
func measureFenceAgent(
	t *testing.T, p *pdu, outlets string, delay time.Duration,
) (overhead time.Duration, isFalseSuccess bool) {
	t.Helper()
	resetOutlets(t, p, delay)
	started := time.Now()
	code, output := runFenceAgent(t, p, "fence_apc_snmp",
		append([]string{"-n", outlets, "-o", "off"}, userLoginArgs...)...)
	took := time.Since(started)
	if code != 0 {
		t.Fatalf("fence_apc_snmp: exit %d, %s", code, output)
	}
	for o := range strings.SplitSeq(outlets, ",") {
		isFalseSuccess = isFalseSuccess || p.isOutletOn(o)
	}
	return took - delay, isFalseSuccess
}

// resetOutlets switches outlets 3 and 5 on, and sets the time that the next switch takes.
func resetOutlets(t *testing.T, p *pdu, delay time.Duration) {
	t.Helper()
	p.applySettings(snmppdu.Settings{})
	if r := fencing.On(t.Context(), newHost(openDevice(t, p, "apc-rpdu", "3,5", nil)),
		generousTiming(testTimeout)); r.Outcome != fencing.Confirmed {
		t.Fatal(r.Reason)
	}
	p.applySettings(snmppdu.Settings{SwitchDelay: delay})
}
