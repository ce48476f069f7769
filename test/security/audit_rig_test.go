//go:build integration

package security

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
)

// auditTrio is three witnessd on loopback with all ports in clear, and a folder for the files of a case.
type auditTrio struct {
	*lab.WitnessCluster
	t          *testing.T
	dir        string
	w1, w2, w3 *lab.Node
}

// newAuditTrio starts one; settings are more lines for each witness.
func newAuditTrio(t *testing.T, settings string) *auditTrio {
	t.Helper()
	tr := lab.OpenLoopback(t).StartWitnesses(t, lab.WitnessOptions{Config: lab.EtcdConfig + settings})
	a := &auditTrio{tr, t, t.TempDir(), tr.Nodes[0], tr.Nodes[1], tr.Nodes[2]}
	a.status("protected")
	return a
}

// status waits until the status, as w1 has it, begins so and says more, and logs how long that took.
func (a *auditTrio) status(begins string, says ...string) {
	a.t.Helper()
	began := time.Now()
	out := lab.WaitValue(a.t, lab.DefaultTimeout, "the status "+begins, func(context.Context) (string, error) {
		out, code := a.CtlWithInput(a.t, "", "--server", a.w1.URL(), "status")
		return out, cmp.Or(lab.ErrorUnless(strings.HasPrefix(out, begins) && (code == 0 || begins == "down"), out), lab.CheckContains(out, says...))
	})
	words, _, _ := strings.Cut(out, "+--")
	a.t.Logf("after %s:\n%s", time.Since(began).Round(100*time.Millisecond), words)
}

// auditJSON returns what witnessctl says with -o json.
func auditJSON[T any](a *auditTrio, args ...string) (body T, err error) {
	out, err := a.TryCtl(a.t.Context(), append(args, "-o", "json")...)
	if err == nil {
		err = json.Unmarshal([]byte(out), &body)
	}
	return body, err
}

func (a *auditTrio) eventually(what string, check func() error) {
	a.t.Helper()
	lab.Wait(a.t, lab.DefaultTimeout, what, func(context.Context) error { return check() })
}
