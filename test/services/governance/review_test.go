//go:build integration

package governance

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

// These are exit codes of witnessctl.
const (
	exitRefused = 2
	exitPending = 3
)

// newestChange returns the ID and the status of the most recent change.
func newestChange(t *testing.T, user *lab.WitnessCluster) (id, status string) {
	t.Helper()
	var body api.ChangesBody
	must.NoError(t, json.Unmarshal([]byte(user.Ctl(t, "change", "list", "--consistent", "-o", "json")), &body))
	return fmt.Sprint(body.Changes[0].ID), body.Changes[0].Status
}

// waitForMetric waits until a witness exports a sample.
func waitForMetric(t *testing.T, w *lab.WitnessCluster, node *lab.Node, sample string) {
	t.Helper()
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		_, text, err := w.Client.APIClient(lab.DefaultTimeout, nil).Call(ctx, "GET", node.URL()+"/metrics", "", nil)
		return strings.Join(regexp.MustCompile(`(?m)^quorate_(config|cluster)_.*\n`).FindAllString(text, -1), ""), err
	}, sample+"\n")
}

// TestChangeReview follows docs/guides/change-review.md with the admin anna and the approver ben.
func TestChangeReview(t *testing.T) {
	l := lab.Open(t)
	w := l.StartWitnesses(t, lab.WitnessOptions{Config: lab.SeparateSitesConfig})
	w.AddPrincipal(t, "installer", "admin")
	anna := w.AddPrincipal(t, "anna", "admin")
	ben := w.AddPrincipal(t, "ben", "approver")
	// The freeze of the example is moved into the past, so that the test passes on any date.
	example := lab.ReadExample(t, "change-review/quorate.yaml")
	w.Apply(t, strings.ReplaceAll(example, "2040-12-20..2041", "2000-12-20..2001"))

	const device = "devices: [{name: bmc, driver: ipmi, settings: {address: 10.9.0.1, user: u, password: hunter2}}]"
	apply := func(flags ...string) []string { return append([]string{"apply", "-f", "-"}, flags...) }
	anna.ExpectCtl(t, 0, "a second user must approve", device, apply("--dry-run")...)
	anna.ExpectCtl(t, exitRefused, "requires a ticket", device, apply()...)
	anna.ExpectCtl(t, exitPending, "needs approval from a second user", device, apply("--ticket", "CHG-1")...)
	id, _ := newestChange(t, ben)
	shown := ben.Ctl(t, "change", "show", id, "--consistent")
	t.Log(shown)
	must.Contain(t, shown, "+ device bmc", "CHG-1", "anna")
	shown += ben.Ctl(t, "change", "show", id, "-o", "json") + ben.Ctl(t, "events", "-o", "json")
	must.Equal(t, strings.Contains(shown, "hunter2") || strings.Contains(shown, "sealed:"), false, shown)
	must.Equal(t, strings.Contains(ben.Ctl(t, "config", "show"), "bmc"), false, "before the approval")

	// Neither her own credential nor one that she issues lets anna approve.
	approve := []string{"change", "approve", id, "--reason", "checked"}
	anna.ExpectCtl(t, exitRefused, "a different user must approve or review", "", approve...)
	eve := anna.AddPrincipal(t, "eve", "approver")
	eve.ExpectCtl(t, exitRefused, "anna issued the credential of eve", "", approve...)
	annaAsBen := *anna
	annaAsBen.Token = regexp.MustCompile(`qt_\S+`).FindString(anna.Ctl(t, "access", "token", "create", "ben"))
	annaAsBen.ExpectCtl(t, exitRefused, "anna issued the credential of ben", "", approve...)

	// The pending change survives the loss of the Raft leader.
	leader := w.WaitLeader(t)
	waitForMetric(t, w, leader, "quorate_config_changes_pending 1")
	leader.Kill()
	w.Start(t, leader)
	ben.WaitCtlOutput(t, lab.DefaultTimeout, "pending", "change", "show", id, "--consistent")
	ben.ExpectCtl(t, 0, "was approved and applied", "", approve...)
	must.Contain(t, ben.Ctl(t, "config", "show", "--consistent"), "10.9.0.1")
	must.Contain(t, ben.Ctl(t, "secrets", "status", "-o", "json"), `"encrypted": 1`)

	// Removing an object and turning the review off are changes like any other.
	anna.ExpectCtl(t, exitPending, "- device bmc", "", "config", "remove", "device/bmc", "--ticket", "CHG-2")
	id, _ = newestChange(t, ben)
	ben.ExpectCtl(t, 0, "was rejected", "", "change", "reject", id, "--reason", "still in use")
	const turnOff = "change_review: {approval: none}"
	anna.ExpectCtl(t, exitPending, "submitted for approval", turnOff, apply("--ticket", "CHG-3")...)
	superseded, _ := newestChange(t, ben)

	const freeze = "freezes: [{name: always, during: [Mon-Sun]}]"
	anna.ExpectCtl(t, exitRefused, "has no reason", freeze, apply("--emergency")...)
	anna.ExpectCtl(t, 0, "must review this emergency change", freeze, apply("--emergency", "--reason", "incident")...)
	emergency, status := newestChange(t, ben)
	must.Equal(t, status, "unreviewed")
	ben.ExpectCtl(t, 1, "status 'superseded'", "", "change", "approve", superseded, "--reason", "checked")
	anna.ExpectCtl(t, exitPending, "current change freeze (always)", turnOff, apply("--ticket", "CHG-3")...)
	id, _ = newestChange(t, ben)
	ben.ExpectCtl(t, exitRefused, "freeze.always", "", "change", "approve", id, "--reason", "checked")

	alertText := "emergency change " + emergency + " by anna has not been reviewed"
	getConditions := func(ctx context.Context) (string, error) {
		var body json.RawMessage
		err := w.Get(ctx, "/v1/conditions?consistent=true", &body)
		return string(body), err
	}
	lab.WaitText(t, lab.DefaultTimeout, getConditions, "change-unreviewed", alertText)
	review := []string{"change", "review", emergency, "--reason", "necessary", "--ticket", "INC-1"}
	anna.ExpectCtl(t, exitRefused, "a different user must approve or review", "", review...)
	ben.ExpectCtl(t, 0, "was reviewed", "", review...)
	lab.Wait(t, lab.DefaultTimeout, "the end of the condition", func(ctx context.Context) error {
		text, err := getConditions(ctx)
		return lab.ErrorUnless(err == nil && !strings.Contains(text, alertText), text)
	})
	t.Log(ben.Ctl(t, "change", "list"), ben.Ctl(t, "change", "show", emergency), ben.Ctl(t, "events"))
}
