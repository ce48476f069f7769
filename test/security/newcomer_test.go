//go:build integration

package security

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/internal/pki"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
)

// With one witness down, join says by its exit code whether to try again, and a
// newcomer gets a vote only when the other two do not depend on it.
func TestNewcomers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.setUp("")
	over, good, named := r.invite(" --ttl 1s"), r.invite(""), r.invite(" w7")
	r.stop("w3")
	r.voters("w1", "w2")
	changed := func(change func(*pki.JoinToken)) string {
		token := must.Get(pki.ParseJoinToken(good))(t)
		change(token)
		return token.String()
	}
	ends := func(machine, line string, code int, says string) {
		t.Helper()
		r.until(says, func() error {
			_, err := r.try(machine, line)
			if fault := mentions(err, says); fault != nil {
				return fault
			}
			return mentions(err, fmt.Sprint("exit status ", code))
		})
	}
	for _, c := range []struct {
		token, name, address string
		code                 int
		says                 string
	}{
		{good[:len(good)-4], "w4", "10.0.9.66", 2, "incomplete or has a typo"},
		{over, "w2", "10.0.9.66", 2, "this invitation has expired"},
		{named, "w4", "10.0.9.66", 2, "is valid only for witness w7"},
		{good, "w3", "10.0.9.66", 2, "a name that was never used"},
		{good, "w/4", "10.0.9.66", 2, "needs a name"},
		{good, "w4", "10.0.2.11", 2, "10.0.2.11 is already the address of witness w2"},
		{good, "w4", "10.0.3.11", 2, "10.0.3.11 is already the address of witness w3"},
		{changed(func(t *pki.JoinToken) { t.Secret[0]++ }), "w4", "10.0.9.66", 2, "the invitation is unknown"},
		{changed(func(t *pki.JoinToken) { t.CAFingerprint[0]++ }), "w4", "10.0.9.66", 2, "does not belong"},
		{changed(func(t *pki.JoinToken) { t.Issued = t.Issued.AddDate(5, 0, 0) }), "w4", "10.0.9.66", 1, "clock of this host is behind"},
		{changed(func(t *pki.JoinToken) { t.Servers = t.Servers[2:] }), "w4", "10.0.9.66", 1, "no witness accepted the request"},
	} {
		ends("x", fmt.Sprintf("witnessctl join %s --name %s --address %s", c.token, c.name, c.address), c.code, c.says)
	}
	ends("w1", "witnessctl witness invite --address 10.0.2.11", 2, "10.0.2.11 is already the address of witness w2")

	r.run("x", "witnessctl join "+good+" --name w4 --address 10.0.9.66")
	r.start("x")
	ends("w1", "witnessctl witness promote w4", 2, "witness.new-voter")
	r.run("w1", "witnessctl witness remove w3")
	r.voters("w1", "w2", "w4")

	// Another machine in the place of a member.
	r.stop("x")
	r.hosts["again"] = r.stranger
	ends("again", "witnessctl join "+good+" --name w7 --address 10.0.9.66", 2, "was already used by witness w4")
	replaced := make(chan error, 1)
	go func() {
		_, err := ask[adminapi.WitnessesBody](r, "w1", "witnessctl witness replace w4 w7 10.0.9.66:7400 --timeout 1m")
		replaced <- err
	}()
	r.until("the address is free", func() error {
		_, err := r.try("again", "witnessctl join "+named+" --name w7 --address 10.0.9.66")
		return err
	})
	r.start("again")
	if err := <-replaced; err != nil {
		t.Error(err)
	}
	r.voters("w1", "w2", "w7")

	r.stop("again")
	r.stop("w2")
	r.hosts["late"] = r.stranger
	ends("late", "witnessctl join "+good+" --name w8 --address 10.0.9.67", 4, "no witness accepted the request")
}
