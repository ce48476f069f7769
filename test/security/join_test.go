//go:build integration

package security

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// TestJoinWhileAWitnessIsDown adds witnesses while one witness is down. The exit code of
// `witnessctl join` must show whether a retry can help. A new witness gets a vote only when the
// other two would not depend on it for a quorum.
func TestJoinWhileAWitnessIsDown(t *testing.T) {
	t.Parallel()
	r := newFixture(t)
	r.setUp("")
	expired := r.createInvitation(" --ttl 1s")
	valid := r.createInvitation("")
	named := r.createInvitation(" w7")
	r.stopWitness("w3")
	r.waitForVoters("w1", "w2")
	alteredToken := func(change func(*pki.JoinToken)) string {
		token := must.Get(pki.ParseJoinToken(valid))(t)
		change(token)
		return token.String()
	}
	// expectFailure repeats a command until it fails with the given exit code and text.
	expectFailure := func(machine, line string, code int, wantText string) {
		t.Helper()
		r.eventually(wantText, func() error {
			_, err := r.tryCommand(machine, line)
			if mismatch := checkErrorContains(err, wantText); mismatch != nil {
				return mismatch
			}
			return checkErrorContains(err, fmt.Sprint("exit status ", code))
		})
	}
	for _, tc := range []struct {
		token, name, address string
		code                 int
		says                 string
	}{
		{valid[:len(valid)-4], "w4", "10.0.9.66", 2, "incomplete or has a typo"},
		{expired, "w2", "10.0.9.66", 2, "this invitation has expired"},
		{named, "w4", "10.0.9.66", 2, "is valid only for witness w7"},
		{valid, "w3", "10.0.9.66", 2, "a name that was never used"},
		{valid, "w/4", "10.0.9.66", 2, "needs a name"},
		{valid, "w4", "10.0.2.11", 2, "10.0.2.11 is already the address of witness w2"},
		{valid, "w4", "10.0.3.11", 2, "10.0.3.11 is already the address of witness w3"},
		{alteredToken(func(t *pki.JoinToken) { t.Secret[0]++ }), "w4", "10.0.9.66", 2, "the invitation is unknown"},
		{alteredToken(func(t *pki.JoinToken) { t.CAFingerprint[0]++ }), "w4", "10.0.9.66", 2, "does not belong"},
		{
			alteredToken(func(t *pki.JoinToken) { t.Issued = t.Issued.AddDate(5, 0, 0) }),
			"w4",
			"10.0.9.66",
			1,
			"clock of this host is behind",
		},
		{
			alteredToken(func(t *pki.JoinToken) { t.Servers = t.Servers[2:] }),
			"w4",
			"10.0.9.66",
			1,
			"no witness accepted the request",
		},
	} {
		expectFailure("x", fmt.Sprintf("witnessctl join %s --name %s --address %s", tc.token, tc.name, tc.address),
			tc.code, tc.says)
	}
	expectFailure("w1", "witnessctl witness invite --address 10.0.2.11", 2,
		"10.0.2.11 is already the address of witness w2")

	r.runCommand("x", "witnessctl join "+valid+" --name w4 --address 10.0.9.66")
	r.startWitness("x")
	expectFailure("w1", "witnessctl witness promote w4", 2, "witness.new-voter")
	r.runCommand("w1", "witnessctl witness remove w3")
	r.waitForVoters("w1", "w2", "w4")

	// Replace w4 by a new witness at the same address.
	r.stopWitness("x")
	r.hosts["again"] = r.untrustedHost
	expectFailure("again", "witnessctl join "+valid+" --name w7 --address 10.0.9.66", 2,
		"was already used by witness w4")
	replaced := make(chan error, 1)
	go func() {
		_, err := runJSON[adminapi.WitnessesBody](r, "w1",
			"witnessctl witness replace w4 w7 10.0.9.66:7400 --timeout 1m")
		replaced <- err
	}()
	r.eventually("the address is free", func() error {
		_, err := r.tryCommand("again", "witnessctl join "+named+" --name w7 --address 10.0.9.66")
		return err
	})
	r.startWitness("again")
	if err := <-replaced; err != nil {
		t.Error(err)
	}
	r.waitForVoters("w1", "w2", "w7")

	r.stopWitness("again")
	r.stopWitness("w2")
	r.hosts["late"] = r.untrustedHost
	expectFailure("late", "witnessctl join "+valid+" --name w8 --address 10.0.9.67", 4,
		"no witness accepted the request")
}
