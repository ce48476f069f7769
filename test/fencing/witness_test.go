//go:build integration

package fencing

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestWitnessFencesByPDU tests fencing end to end through a witness. A host with feeds on two PDUs
// is configured, tested and powered off on request. The history must contain the evidence for each
// outlet, and no secret. A second request powers the host on again.
func TestWitnessFencesByPDU(t *testing.T) {
	pduA, pduB := startPDU(t, "apc-rpdu2", 300*time.Millisecond), startPDU(t, "raritan-px2", 300*time.Millisecond)
	witnesses := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{
		Single: true,
		Config: "site: north\nfencing: {allow_local: true}",
	})
	manifest := func(outlets, extraSettings string) string {
		login := fmt.Sprintf("user: %s, auth_password: %s, priv_password: %s", userName, authPassword, privPassword)
		return fmt.Sprintf(`devices:
- {name: feed-a, driver: pdu, settings: {address: %q, model: apc-rpdu2, outlets: %q, %s%s}}
- {name: feed-b, driver: pdu, settings: {address: %q, model: raritan-px2, outlets: "4", %s}}
hosts:
- {name: db1, addresses: [10.9.9.1], fence: [{level: 1, device: feed-a}, {level: 1, device: feed-b}]}
`, pduA.address(), outlets, login, extraSettings, pduB.address(), login)
	}
	witnesses.Apply(t, manifest("3,5", ""))
	out, code := witnesses.CtlWithInput(t, manifest("3,3", ", colour: blue"), "apply", "-f", "-", "--by", "anna",
		"--reason", "test")
	if code == 0 || !strings.Contains(out, "colour: no such setting") || !strings.Contains(out, "3 is listed twice") {
		t.Errorf("faulty settings: exit %d\n%s", code, out)
	}
	witnesses.Ctl(t, "fence", "test", "db1")
	witnesses.Ctl(t, "fence", "off", "db1", "--by", "anna", "--reason", "integration test", "--yes")
	if pduA.isOutletOn("3") || pduA.isOutletOn("5") || pduB.isOutletOn("1.4") {
		t.Errorf("feeds are %s and %s", pduA.describeOutlets("3", "5"), pduB.describeOutlets("1.4"))
	}
	out = witnesses.Ctl(t, "fence", "history", "-o", "json")
	if err := lab.CheckContains(out, "feeds-off", "outlet 3", "outlet 5", "outlet 4", "integration test"); err != nil {
		t.Error(err)
	}
	if strings.Contains(out, authPassword) || strings.Contains(out, privPassword) {
		t.Error("the history shows a password")
	}
	out, code = witnesses.CtlWithInput(t, "", "fence", "on", "db1", "--by", "anna", "--reason", "done")
	allFeedsOn := pduA.isOutletOn("3") && pduA.isOutletOn("5") && pduB.isOutletOn("1.4")
	if code != 0 || !allFeedsOn {
		t.Errorf("fence on: exit %d; feeds are %s and %s\n%s",
			code, pduA.describeOutlets("3", "5"), pduB.describeOutlets("1.4"), out)
	}
}
