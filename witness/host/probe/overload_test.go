package probe

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

// TestSignalsOfAnOverloadedWitness checks which signals a witness reports if it rejects clients or
// runs out of file descriptors.
func TestSignalsOfAnOverloadedWitness(t *testing.T) {
	principal := func(name, kind, role string) entry.Command {
		return access.SetPrincipal{
			By:        "anna",
			Principal: access.Principal{Name: name, Kind: kind, Roles: []access.Grant{{Role: role}}},
		}
	}
	for name, c := range map[string]struct {
		from, as string // from and as are the address and the principal of the rejected client.
		dial     error
		want     string // want lists the signals that are down.
	}{
		"the host":                           {from: "10.0.0.1:9", want: "[rejected]"},
		"its principal behind NAT":           {from: "192.0.2.1:9", as: "own", want: "[rejected]"},
		"an unknown client":                  {from: "192.0.2.1:9", want: "[session]"},
		"another tenant at the same address": {from: "10.0.0.1:9", as: "wild", want: "[session]"},
		"the address of a dead host":         {from: "10.0.0.1:9", dial: syscall.EHOSTUNREACH, want: "[reach session]"},
		"no descriptor for the probe": {
			dial: os.NewSyscallError("socket", syscall.EMFILE),
			want: "[overloaded]",
		},
	} {
		withReporter(t, func(l *signalLog, w *fakeNetwork) {
			l.Must(t, principal("anna", access.KindUser, "admin"),
				principal("own", access.KindServiceAccount, "cluster:demo"),
				principal("wild", access.KindServiceAccount, "viewer"),
				cluster.LeaseGrant{ID: 1, TTL: 30, Owner: "own"}, memlog.PutDemoKey("leader", "pg1", 1))
			expect := func(want string) {
				var down []string
				for _, sig := range l.State().Host("h1").Signals {
					if sig.Down || sig.Kind == host.SignalRejected || sig.Kind == host.SignalOverloaded {
						down = append(down, sig.Kind)
					}
				}
				if fmt.Sprint(down) != want {
					t.Errorf("%s: %v, want %s", name, down, want)
				}
			}
			w.withLock(func() { w.conns, w.err = nil, c.dial })
			for range 3 { // A dead host must be detected as quickly as without the rejections.
				w.overload.RecordRejection(c.from, c.as, "full")
				time.Sleep(time.Second)
			}
			expect(c.want)
			w.withLock(func() { w.err = nil })
			time.Sleep(15 * time.Second)
			expect("[session]")
		})
	}
}

// TestMemberKeyCannotRedirectProbes checks that the addresses in a member's key cannot redirect the
// probes.
func TestMemberKeyCannotRedirectProbes(t *testing.T) {
	withReporter(t, func(l *signalLog, w *fakeNetwork) {
		l.Must(t, memlog.PutDemoKey("members/pg1",
			`{"api_url":"https://u:p@192.0.2.7:1/other?x","conn_url":"postgres://elsewhere.test:2/"}`, 0))
		s := l.State()
		if got := slices.Sorted(slices.Values(probeTargets(s, "h1"))); !slices.Equal(got,
			[]string{"10.0.0.1:1", "10.0.0.1:2", sql}) {
			t.Errorf("probes go to %v", got)
		}
		m := s.Cluster("demo").MemberNamed("pg1")
		memberURL := configuredMemberURL(s, m, m.APIURL, 1)
		unknownMemberURL := configuredMemberURL(s, &cluster.Member{}, m.APIURL, 1)
		if memberURL != "https://10.0.0.1:1/patroni" || unknownMemberURL != "" {
			t.Errorf("Patroni is asked at %s", configuredMemberURL(s, m, m.APIURL, 1))
		}
		w.withLock(func() { w.open = map[string]bool{"192.0.2.7:1": true} })
		l.expectSignalAfter(2*time.Second, host.SignalReach, true, "a dead host is reachable at the address in its key")
	})
}
