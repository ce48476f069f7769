//go:build integration

package security

import (
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// auditFixture is three witnesses on loopback addresses with unencrypted ports, and a directory for
// the files of a test.
type auditFixture struct {
	*lab.WitnessCluster
	t          *testing.T
	dir        string
	w1, w2, w3 *lab.Node
}

// newAuditFixture starts the witnesses, and waits until they are healthy. The lines in settings are
// added to the configuration of each witness.
func newAuditFixture(t *testing.T, settings string) *auditFixture {
	t.Helper()
	tr := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + settings})
	a := &auditFixture{tr, t, t.TempDir(), tr.Nodes[0], tr.Nodes[1], tr.Nodes[2]}
	a.waitForStatus("protected")
	return a
}

// waitForStatus waits until the output of `witnessctl status` on w1 starts with wantPrefix and
// contains every string in wantText. It logs how long that took.
func (a *auditFixture) waitForStatus(wantPrefix string, wantText ...string) {
	a.t.Helper()
	began := time.Now()
	out := lab.WaitValue(a.t, lab.DefaultTimeout, "the status "+wantPrefix, func(context.Context) (string, error) {
		out, code := a.CtlWithInput(a.t, "", "--server", a.w1.URL(), "status")
		isExpected := strings.HasPrefix(out, wantPrefix) && (code == 0 || wantPrefix == "down")
		if err := lab.ErrorUnless(isExpected, out); err != nil {
			return out, err
		}
		return out, lab.CheckContains(out, wantText...)
	})
	summary, _, _ := strings.Cut(out, "+--")
	a.t.Logf("after %s:\n%s", time.Since(began).Round(100*time.Millisecond), summary)
}

// runCtlJSON runs witnessctl with -o json, and decodes its output.
func runCtlJSON[T any](a *auditFixture, args ...string) (body T, err error) {
	out, err := a.TryCtl(a.t.Context(), append(args, "-o", "json")...)
	if err == nil {
		err = json.Unmarshal([]byte(out), &body)
	}
	return body, err
}

// eventually waits until check returns nil, and ends the test after a timeout.
func (a *auditFixture) eventually(what string, check func() error) {
	a.t.Helper()
	lab.Wait(a.t, lab.DefaultTimeout, what, func(context.Context) error { return check() })
}
