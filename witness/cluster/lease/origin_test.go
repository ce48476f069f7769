package lease_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/lease"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
)

const (
	addressA = "10.0.0.1"
	addressB = "10.0.0.2"
	addressC = "10.0.0.3" // Its host is configured, but runs no member.
	gateway  = "192.0.2.1"
	unknown  = "192.0.2.99"
)

func originAt(address string) lease.Origin {
	return lease.Origin{Address: address, Machine: "machine", Boot: "first"}
}

func rebooted(o lease.Origin) lease.Origin {
	o.Boot = "second"
	return o
}

func (w *world) acquireFrom(who string, o lease.Origin, r lease.MemberReport) lease.MemberUpdate {
	m := w.said(who, r)
	m.Acquire, m.Origin = true, o
	return m
}

func (w *world) releaseFrom(who string, o lease.Origin) lease.MemberUpdate {
	m := w.said(who, lease.MemberReport{})
	m.Release, m.Leave, m.Origin = true, true, o
	return m
}

// heldFrom returns the lease job, which member a holds from an origin and member b could take over.
func heldFrom(t *testing.T, o lease.Origin) *world {
	w := open(t, spec("job", "ab"))
	w.Must(w.acquireFrom("job/a", o, serving), w.acquireFrom("job/b", originAt(addressB), ready))
	w.stands("job", "a", "")
	return w
}

func (w *world) expireHolder() { w.ExpireLease(w.T, w.State().Cluster("job").PrimaryLease) }

func (w *world) wantPowerOff(want bool) {
	w.T.Helper()
	w.decide("")
	if got := w.State().PendingPowerOff("a") != nil; got != want {
		w.T.Fatalf("power-off of a: %t, want %t: %s", got, want, w.View().Health("job").Reason)
	}
}

func TestACopyCanNeitherRenewNorRelease(t *testing.T) {
	for name, c := range map[string]struct{ original, copy lease.Origin }{
		"a disk copy":                   {originAt(addressA), rebooted(originAt(unknown))},
		"a memory copy":                 {originAt(addressA), originAt(unknown)},
		"a copy on another member":      {originAt(addressA), originAt(addressB)},
		"a copy of a host behind NAT":   {originAt(gateway), originAt(unknown)},
		"a copy at the host's address":  {originAt(gateway), originAt(addressA)},
		"another machine, same gateway": {originAt(gateway), lease.Origin{Address: gateway, Machine: "other", Boot: "first"}},
		"a client that sends no origin": {lease.Origin{Address: addressA}, lease.Origin{Address: unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			w := heldFrom(t, c.original)
			w.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, w.acquireFrom("job/a", c.copy, serving))
			w.ExpectEvent("member-conflict", "may be a clone")
			w.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, w.releaseFrom("job/a", c.copy))

			// The original may hang and keep writing, so the copy's release never replaces fencing.
			w.expireHolder()
			w.wait(time.Minute)
			w.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, w.releaseFrom("job/a", c.copy))
			w.wantPowerOff(true)
		})
	}
}

func TestACopyCannotEndTheSessionOfAStandby(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	w.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, w.releaseFrom("job/b", originAt(unknown)))
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, w.releaseFrom("job/b", rebooted(originAt(addressB))))
	w.Must(w.acquireFrom("job/b", originAt(addressB), ready))
}

func TestARebootedPrimaryIsNotFenced(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	release := w.releaseFrom("job/a", rebooted(originAt(addressA)))
	w.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, w.acquireFrom("job/a", release.Origin, serving))
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, release)
	w.expireHolder()
	w.wantPowerOff(false)
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, release)
	w.wait(time.Duration(serving.SelfFencingTimeout) * time.Second)
	w.wantPowerOff(false)
	w.Must(release)
	w.stands("job", "", "")
}

func TestARebootedPrimaryThatFallsSilentIsFenced(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, w.releaseFrom("job/a", rebooted(originAt(addressA))))
	w.expireHolder()
	w.wait(2 * ttl)
	w.wantPowerOff(true)
}

func TestARenewalExposesACopyThatClaimsAReboot(t *testing.T) {
	w := heldFrom(t, originAt(gateway))
	release := w.releaseFrom("job/a", rebooted(originAt(gateway)))
	w.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, release)
	renewal := w.acquireFrom("job/a", originAt(gateway), serving)
	if renewal.Urgency(&w.State().Registry, w.State().Cluster("job"), w.Now()) != lease.UrgencyImmediate {
		t.Fatal("the renewal would not be written to the log")
	}
	w.Must(renewal)
	w.ExpectEvent("member-conflict", "still renews")
	w.expireHolder()
	w.wantPowerOff(true)
	w.wait(time.Minute)
	w.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, release)
}

func TestAMemberNameFromAnotherHostIsRefused(t *testing.T) {
	w := open(t, spec("job", "ab"))
	cfg := w.Config()
	cfg.Hosts[0].NATAddresses = []string{"10.0.0.0/24"} // A network does not cover the addresses of other hosts.
	cfg.Hosts[1].NATAddresses = []string{gateway}
	w.Must(witness.Configure{Config: cfg})
	for _, address := range []string{addressB, addressC, gateway} {
		w.ExpectRejectedAs(entry.CodeForbidden, api.RuleMemberAddress, w.acquireFrom("job/a", originAt(address), ready))
	}
	w.stands("job", "", "no agent has connected")
}

func TestACopyCannotSucceedTheOriginalAsMember(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	w.Must(w.releaseFrom("job/a", originAt(addressA)))
	w.lives["job/a"]++
	moved := w.acquireFrom("job/a", originAt(unknown), ready)
	w.ExpectRejectedAs(entry.CodeForbidden, api.RuleMemberAddress, moved)

	cfg := w.Config()
	cfg.Hosts[0].NATAddresses = []string{"192.0.2.0/24"}
	w.Must(witness.Configure{Config: cfg}, moved)
	for _, address := range []string{addressA, gateway} { // The session may now use all of these.
		w.Must(w.acquireFrom("job/a", originAt(address), serving))
	}
}

func TestAPrimaryOnAnotherHostBlocksThePowerOff(t *testing.T) {
	w := heldFrom(t, originAt(unknown))
	cfg := w.Config()
	cfg.Hosts[2].Addresses = []string{unknown}
	w.Must(witness.Configure{Config: cfg}, w.acquireFrom("job/a", originAt(unknown), serving))
	w.stands("job", "a", "would not stop a")
	w.expireHolder()
	w.wantPowerOff(false)
	w.order(cluster.Request{Kind: cluster.RequestFenceOff, Host: "a"})
	w.stands("job", "a", "witnessctl fence off c")

	confirmA := cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"}
	must.Equal(t, w.order(confirmA).Rule, api.RuleMemberAddress)
	w.order(cluster.Request{Kind: cluster.RequestFenceOff, Host: "c"})
	w.order(confirmA)
	w.stands("job", "", "")
}

func TestASessionSurvivesANewAddressOfItsHost(t *testing.T) {
	const newAddress = "10.0.0.51"
	for name, steps := range map[string][][]string{
		"both addresses for a while": {{addressA, newAddress}, {newAddress}},
		"at once":                    {{newAddress}},
	} {
		t.Run(name, func(t *testing.T) {
			w := heldFrom(t, originAt(addressA))
			for _, addresses := range steps {
				cfg := w.Config()
				cfg.Hosts[0].Addresses = addresses
				w.Must(witness.Configure{Config: cfg}, w.acquireFrom("job/a", originAt(newAddress), serving))
			}
			must.Equal(t, w.State().Cluster("job").PrimaryAddress, newAddress)
			w.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, w.acquireFrom("job/a", originAt(addressA), serving))
		})
	}
}

func TestAnotherMachineCannotClaimTheAddressOfTheHost(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	w.Must(w.releaseFrom("job/a", originAt(addressA)))
	w.lives["job/a"]++
	clone := w.acquireFrom("job/a", lease.Origin{Machine: "clone"}, ready)
	clone.SetAddress(&w.State().Registry, unknown, []string{unknown, addressA})
	w.ExpectRejectedAs(entry.CodeForbidden, api.RuleMemberAddress, clone)
}

func TestACallWithAnEndedSessionShowsThatItsHostRuns(t *testing.T) {
	for _, address := range []string{addressA, gateway} {
		w := heldFrom(t, originAt(address))
		call := w.acquireFrom("job/a", originAt(address), serving)
		w.expireHolder()
		w.order(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
		w.ExpectRejected(call) // It may have been sent before the power-off.
		must.Equal(t, w.State().Host("a").IsOff(), true)

		w.wait(5 * time.Second)
		w.ExpectRejected(call)
		w.Must(w.acquireFrom("job/b", originAt(addressB), ready))
		w.stands("job", "", "a was reported off but is running")
	}
}

// A device of another machine confirms both a power-off and a power-on. A call from the boot before
// them then shows that the former primary has never stopped.
func TestACallFromTheSameBootRefutesAPowerCycle(t *testing.T) {
	for _, hasRebooted := range []bool{false, true} {
		w := heldFrom(t, originAt(addressA))
		call := w.acquireFrom("job/a", originAt(addressA), serving)
		w.expireHolder()
		w.decide(cluster.OutcomeConfirmed)
		w.order(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
		must.Equal(t, w.State().Host("a").Fenced, false)

		w.wait(5 * time.Second)
		if hasRebooted {
			call.Origin = rebooted(call.Origin)
		}
		w.ExpectRejected(call)
		w.Must(w.acquireFrom("job/b", originAt(addressB), ready))
		if hasRebooted {
			w.stands("job", "b", "")
		} else {
			w.stands("job", "", "a was reported off but is running")
		}
	}
}

// After a real power cycle, the agent opens a session in the new boot. If that session expires too,
// its next call says nothing about the power-off.
func TestASessionFromAfterThePowerOffDoesNotRefuteIt(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	w.expireHolder()
	w.decide(cluster.OutcomeConfirmed)
	w.order(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
	w.wait(5 * time.Second)

	call := w.acquireFrom("job/a", rebooted(originAt(addressA)), lease.MemberReport{MayBePrimary: true})
	call.Session += 1000
	w.Must(call)
	w.ExpireLease(w.T, call.Session)
	w.ExpectRejected(call)
	w.Must(w.acquireFrom("job/b", originAt(addressB), ready))
	w.stands("job", "b", "")
}

// An operator confirms the wrong machine and then requests a power-on, which changes nothing.
func TestACallFromTheSameBootRefutesAConfirmation(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	call := w.acquireFrom("job/a", originAt(addressA), serving)
	w.expireHolder()
	w.order(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	w.order(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
	must.Equal(t, w.State().Host("a").Fenced, false)
	must.Equal(t, w.State().Host("a").Evidence, host.EvidenceOperator)

	w.wait(5 * time.Second)
	w.ExpectRejected(call)
	w.Must(w.acquireFrom("job/b", originAt(addressB), ready))
	w.stands("job", "", "a was reported off but is running")
}

func TestACallWithAnEndedSessionVoidsAWaitingConfirmation(t *testing.T) {
	w := heldFrom(t, originAt(addressA))
	w.expireHolder()
	confirmation := cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a", By: "anna", Reason: "test"}
	id := w.Do(cluster.RequestCmd{Request: confirmation}).ID
	w.ExpectRejected(w.acquireFrom("job/a", originAt(addressA), serving))
	must.Equal(t, w.State().Request(id).Rule, cluster.RuleStale)
}

func TestTheAddressesOfTheCallerRefineItsSource(t *testing.T) {
	w := open(t, spec("job", "ab"))
	for _, c := range []struct{ name, source, local, want string }{
		{"a virtual IP", unknown, addressA + " " + unknown, addressA},
		{"localhost", "127.0.0.1", addressA, addressA},
		{"NAT", gateway, addressA, gateway},
		{"another member behind NAT", gateway, addressB, addressB},
		{"another host, whatever it reports", addressB, addressA + " " + addressB, addressB},
	} {
		m := w.said("job/a", ready)
		m.SetAddress(&w.State().Registry, c.source, strings.Fields(c.local))
		if m.Origin.Address != c.want {
			t.Errorf("%s: the address is %s, want %s", c.name, m.Origin.Address, c.want)
		}
	}
}
