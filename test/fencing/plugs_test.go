//go:build integration

package fencing

import (
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing"
	fenceagent "github.com/quorate/quorate/fencing/agent"
	"github.com/quorate/quorate/test/must"
)

// TestAgentDriverSwitchesEveryPlug covers a bug in fence_apc_snmp, which switches only one of two
// outlets and reports success for both. Our agent driver must switch both, because it runs the
// agent separately for each plug.
func TestAgentDriverSwitchesEveryPlug(t *testing.T) {
	p := startPDU(t, "apc-rpdu", 0)
	args := append([]string{"-n", "3,5", "-o", "off"}, communityLoginArgs...)
	code, output := runFenceAgent(t, p, "fence_apc_snmp", args...)
	if code != 0 || p.isOutletOn("3") || !p.isOutletOn("5") {
		t.Logf("this fence_apc_snmp does not lie any more: exit %d %q, outlets 3 and 5 on: %t %t",
			code, output, p.isOutletOn("3"), p.isOutletOn("5"))
	}
	d, err := fenceagent.New(fenceagent.Config{
		Agent:          "fence_apc_snmp",
		Plugs:          []string{"3", "5"},
		StatusTimeout:  time.Minute,
		CallTimeout:    time.Minute,
		AttemptTimeout: 3 * time.Minute,
		Options: map[string]string{
			"ip":           "127.0.0.1",
			"ipport":       fmt.Sprint(p.port),
			"community":    writeCommunity,
			"snmp_version": "2c",
		},
	})
	must.NoError(t, err)
	r := fencing.Off(t.Context(), newHost(d), fencing.Timing{OperationTimeout: 5 * time.Minute})
	confirmedOff := r.Outcome == fencing.Confirmed && r.Evidence.Kind == fencing.EvidenceFeedsOff
	if !confirmedOff || p.isOutletOn("3") || p.isOutletOn("5") {
		t.Fatalf("%s, outlets 3 and 5 on: %t %t: %s", r.Outcome, p.isOutletOn("3"), p.isOutletOn("5"), r.Reason)
	}
	for _, outlet := range outletsExcept(p, "3", "5") {
		if !p.isOutletOn(outlet) {
			t.Errorf("outlet %s was switched off", outlet)
		}
	}
}
