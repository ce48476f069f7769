//go:build integration

package fencing

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// TestWitnessFencesByPDU goes the whole way: a declared host with feeds on two PDUs, checked, powered off by an order, proven
// in the log outlet by outlet without a secret, held off, and powered on by another order.
func TestWitnessFencesByPDU(t *testing.T) {
	a, b := startPDU(t, "apc-rpdu2", 300*time.Millisecond), startPDU(t, "raritan-px2", 300*time.Millisecond)
	w := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Single: true, Config: "site: north\nfencing: {allow_local: true}"})
	manifest := func(outlets, more string) string {
		login := fmt.Sprintf("user: %s, auth_password: %s, priv_password: %s", userName, authPassword, privPassword)
		return fmt.Sprintf(`devices:
- {name: feed-a, driver: pdu, settings: {address: %q, model: apc-rpdu2, outlets: %q, %s%s}}
- {name: feed-b, driver: pdu, settings: {address: %q, model: raritan-px2, outlets: "4", %s}}
hosts:
- {name: db1, addresses: [10.9.9.1], fence: [{level: 1, device: feed-a}, {level: 1, device: feed-b}]}
`, a.address(), outlets, login, more, b.address(), login)
	}
	w.Apply(t, manifest("3,5", ""))
	out, code := w.CtlWithInput(t, manifest("3,3", ", colour: blue"), "apply", "-f", "-", "--by", "anna", "--reason", "test")
	if code == 0 || !strings.Contains(out, "colour: no such setting") || !strings.Contains(out, "3 is listed twice") {
		t.Errorf("faulty settings: exit %d\n%s", code, out)
	}
	w.Ctl(t, "fence", "test", "db1")
	w.Ctl(t, "fence", "off", "db1", "--by", "anna", "--reason", "integration test", "--yes")
	if a.on("3") || a.on("5") || b.on("1.4") {
		t.Errorf("feeds are %s and %s", a.really("3", "5"), b.really("1.4"))
	}
	out = w.Ctl(t, "fence", "history", "-o", "json")
	if err := lab.CheckContains(out, "feeds-off", "outlet 3", "outlet 5", "outlet 4", "integration test"); err != nil {
		t.Error(err)
	}
	if strings.Contains(out, authPassword) || strings.Contains(out, privPassword) {
		t.Error("the history shows a password")
	}
	if out, code := w.CtlWithInput(t, "", "fence", "on", "db1", "--by", "anna", "--reason", "done"); code != 0 || !a.on("3") || !a.on("5") || !b.on("1.4") {
		t.Errorf("fence on: exit %d; feeds are %s and %s\n%s", code, a.really("3", "5"), b.really("1.4"), out)
	}
}
