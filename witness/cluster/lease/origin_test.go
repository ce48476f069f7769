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

func afterReboot(o lease.Origin) lease.Origin {
	o.Boot = "second"
	return o
}

func (env *testEnv) acquireFrom(who string, o lease.Origin, r lease.MemberReport) lease.MemberUpdate {
	m := env.newUpdate(who, r)
	m.Acquire = true
	m.Origin = o
	return m
}

func (env *testEnv) releaseFrom(who string, o lease.Origin) lease.MemberUpdate {
	m := env.newUpdate(who, lease.MemberReport{})
	m.Release = true
	m.Leave = true
	m.Origin = o
	return m
}

// heldFrom returns the cluster job, whose primary a calls from the origin o. Member b could take
// over.
func heldFrom(t *testing.T, o lease.Origin) *testEnv {
	env := newTestEnv(t, leaseSpec("job", "ab"))
	env.MustApply(env.acquireFrom("job/a", o, serving), env.acquireFrom("job/b", originAt(addressB), ready))
	env.expectPrimary("job", "a", "")
	return env
}

func (env *testEnv) expireHolder() { env.ExpireLease(env.T, env.State().Cluster("job").PrimaryLease) }

// wantPowerOff runs the decisions that are due, and checks whether a power-off of host a is
// pending.
func (env *testEnv) wantPowerOff(want bool) {
	env.T.Helper()
	env.runDecisions("")
	if got := env.State().PendingPowerOff("a") != nil; got != want {
		env.T.Fatalf("power-off of a: %t, want %t: %s", got, want, env.View().Health("job").Reason)
	}
}

func TestACopyCanNeitherRenewNorRelease(t *testing.T) {
	for name, c := range map[string]struct{ original, copy lease.Origin }{
		"a disk copy":                  {originAt(addressA), afterReboot(originAt(unknown))},
		"a memory copy":                {originAt(addressA), originAt(unknown)},
		"a copy on another member":     {originAt(addressA), originAt(addressB)},
		"a copy of a host behind NAT":  {originAt(gateway), originAt(unknown)},
		"a copy at the host's address": {originAt(gateway), originAt(addressA)},
		"another machine, same gateway": {
			originAt(gateway),
			lease.Origin{Address: gateway, Machine: "other", Boot: "first"},
		},
		"a client that sends no origin": {lease.Origin{Address: addressA}, lease.Origin{Address: unknown}},
	} {
		t.Run(name, func(t *testing.T) {
			env := heldFrom(t, c.original)
			env.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, env.acquireFrom("job/a", c.copy, serving))
			env.ExpectEvent("member-conflict", "may be a clone")
			env.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, env.releaseFrom("job/a", c.copy))

			// The original may hang and keep writing, so the copy's release never replaces fencing.
			env.expireHolder()
			env.advanceTime(time.Minute)
			env.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, env.releaseFrom("job/a", c.copy))
			env.wantPowerOff(true)
		})
	}
}

func TestACopyCannotEndTheSessionOfAStandby(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	env.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, env.releaseFrom("job/b", originAt(unknown)))
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred,
		env.releaseFrom("job/b", afterReboot(originAt(addressB))))
	env.MustApply(env.acquireFrom("job/b", originAt(addressB), ready))
}

func TestARebootedPrimaryIsNotFenced(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	release := env.releaseFrom("job/a", afterReboot(originAt(addressA)))
	env.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, env.acquireFrom("job/a", release.Origin, serving))
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, release)
	env.expireHolder()
	env.wantPowerOff(false)
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, release)
	env.advanceTime(time.Duration(serving.SelfFencingTimeout) * time.Second)
	env.wantPowerOff(false)
	env.MustApply(release)
	env.expectPrimary("job", "", "")
}

func TestARebootedPrimaryThatFallsSilentIsFenced(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred,
		env.releaseFrom("job/a", afterReboot(originAt(addressA))))
	env.expireHolder()
	env.advanceTime(2 * ttl)
	env.wantPowerOff(true)
}

func TestARenewalExposesACopyThatClaimsAReboot(t *testing.T) {
	env := heldFrom(t, originAt(gateway))
	release := env.releaseFrom("job/a", afterReboot(originAt(gateway)))
	env.ExpectRejectedAs(entry.CodeRefused, api.RuleLeaseDeferred, release)
	renewal := env.acquireFrom("job/a", originAt(gateway), serving)
	if renewal.Urgency(&env.State().Registry, env.State().Cluster("job"), env.Now()) != lease.UrgencyImmediate {
		t.Fatal("the renewal would not be written to the log")
	}
	env.MustApply(renewal)
	env.ExpectEvent("member-conflict", "still renews")
	env.expireHolder()
	env.wantPowerOff(true)
	env.advanceTime(time.Minute)
	env.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded, release)
}

func TestAMemberNameFromAnotherHostIsRefused(t *testing.T) {
	env := newTestEnv(t, leaseSpec("job", "ab"))
	cfg := env.Config()
	cfg.Hosts[0].NATAddresses = []string{"10.0.0.0/24"} // A network does not cover the addresses of other hosts.
	cfg.Hosts[1].NATAddresses = []string{gateway}
	env.MustApply(witness.Configure{Config: cfg})
	for _, address := range []string{addressB, addressC, gateway} {
		env.ExpectRejectedAs(entry.CodeForbidden, api.RuleMemberAddress,
			env.acquireFrom("job/a", originAt(address), ready))
	}
	env.expectPrimary("job", "", "no agent has connected")
}

func TestACopyCannotSucceedTheOriginalAsMember(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	env.MustApply(env.releaseFrom("job/a", originAt(addressA)))
	env.sessionNumbers["job/a"]++
	moved := env.acquireFrom("job/a", originAt(unknown), ready)
	env.ExpectRejectedAs(entry.CodeForbidden, api.RuleMemberAddress, moved)

	cfg := env.Config()
	cfg.Hosts[0].NATAddresses = []string{"192.0.2.0/24"}
	env.MustApply(witness.Configure{Config: cfg}, moved)
	for _, address := range []string{addressA, gateway} { // The session may now use all of these.
		env.MustApply(env.acquireFrom("job/a", originAt(address), serving))
	}
}

func TestAPrimaryOnAnotherHostBlocksThePowerOff(t *testing.T) {
	env := heldFrom(t, originAt(unknown))
	cfg := env.Config()
	cfg.Hosts[2].Addresses = []string{unknown}
	env.MustApply(witness.Configure{Config: cfg}, env.acquireFrom("job/a", originAt(unknown), serving))
	env.expectPrimary("job", "a", "Fencing a would not stop the primary")
	env.expireHolder()
	env.wantPowerOff(false)
	env.submitRequest(cluster.Request{Kind: cluster.RequestFenceOff, Host: "a"})
	env.expectPrimary("job", "a", "witnessctl fence off c")

	confirmA := cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"}
	must.Equal(t, env.submitRequest(confirmA).Rule, api.RuleMemberAddress)
	env.submitRequest(cluster.Request{Kind: cluster.RequestFenceOff, Host: "c"})
	env.submitRequest(confirmA)
	env.expectPrimary("job", "", "")
}

func TestASessionSurvivesANewAddressOfItsHost(t *testing.T) {
	const newAddress = "10.0.0.51"
	for name, steps := range map[string][][]string{
		"both addresses for a while": {{addressA, newAddress}, {newAddress}},
		"at once":                    {{newAddress}},
	} {
		t.Run(name, func(t *testing.T) {
			env := heldFrom(t, originAt(addressA))
			for _, addresses := range steps {
				cfg := env.Config()
				cfg.Hosts[0].Addresses = addresses
				env.MustApply(witness.Configure{Config: cfg}, env.acquireFrom("job/a", originAt(newAddress), serving))
			}
			must.Equal(t, env.State().Cluster("job").PrimaryAddress, newAddress)
			env.ExpectRejectedAs(entry.CodeForbidden, api.RuleLeaseEnded,
				env.acquireFrom("job/a", originAt(addressA), serving))
		})
	}
}

func TestAnotherMachineCannotClaimTheAddressOfTheHost(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	env.MustApply(env.releaseFrom("job/a", originAt(addressA)))
	env.sessionNumbers["job/a"]++
	clone := env.acquireFrom("job/a", lease.Origin{Machine: "clone"}, ready)
	clone.SetAddress(&env.State().Registry, unknown, []string{unknown, addressA})
	env.ExpectRejectedAs(entry.CodeForbidden, api.RuleMemberAddress, clone)
}

func TestACallWithAnEndedSessionShowsThatItsHostRuns(t *testing.T) {
	for _, address := range []string{addressA, gateway} {
		env := heldFrom(t, originAt(address))
		call := env.acquireFrom("job/a", originAt(address), serving)
		env.expireHolder()
		env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
		env.ExpectRejected(call) // It may have been sent before the power-off.
		must.Equal(t, env.State().Host("a").IsOff(), true)

		env.advanceTime(5 * time.Second)
		env.ExpectRejected(call)
		env.MustApply(env.acquireFrom("job/b", originAt(addressB), ready))
		env.expectPrimary("job", "", "a was reported off but is running")
	}
}

// A fence device that controls the wrong machine confirms both a power-off and a power-on. A call
// from the same boot as before then shows that the former primary has never stopped.
func TestACallFromTheSameBootRefutesAPowerCycle(t *testing.T) {
	for _, hasRebooted := range []bool{false, true} {
		env := heldFrom(t, originAt(addressA))
		call := env.acquireFrom("job/a", originAt(addressA), serving)
		env.expireHolder()
		env.runDecisions(cluster.OutcomeConfirmed)
		env.submitRequest(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
		must.Equal(t, env.State().Host("a").Fenced, false)

		env.advanceTime(5 * time.Second)
		if hasRebooted {
			call.Origin = afterReboot(call.Origin)
		}
		env.ExpectRejected(call)
		env.MustApply(env.acquireFrom("job/b", originAt(addressB), ready))
		if hasRebooted {
			env.expectPrimary("job", "b", "")
		} else {
			env.expectPrimary("job", "", "a was reported off but is running")
		}
	}
}

// After a real power cycle, the agent opens a session in the new boot. If that session expires too,
// its next call says nothing about the power-off.
func TestASessionFromAfterThePowerOffDoesNotRefuteIt(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	env.expireHolder()
	env.runDecisions(cluster.OutcomeConfirmed)
	env.submitRequest(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
	env.advanceTime(5 * time.Second)

	call := env.acquireFrom("job/a", afterReboot(originAt(addressA)), lease.MemberReport{MayBePrimary: true})
	call.Session += 1000
	env.MustApply(call)
	env.ExpireLease(env.T, call.Session)
	env.ExpectRejected(call)
	env.MustApply(env.acquireFrom("job/b", originAt(addressB), ready))
	env.expectPrimary("job", "b", "")
}

// An operator confirms the wrong machine and then requests a power-on, which changes nothing.
func TestACallFromTheSameBootRefutesAConfirmation(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	call := env.acquireFrom("job/a", originAt(addressA), serving)
	env.expireHolder()
	env.submitRequest(cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a"})
	env.submitRequest(cluster.Request{Kind: cluster.RequestFenceOn, Host: "a"})
	must.Equal(t, env.State().Host("a").Fenced, false)
	must.Equal(t, env.State().Host("a").Evidence, host.EvidenceOperator)

	env.advanceTime(5 * time.Second)
	env.ExpectRejected(call)
	env.MustApply(env.acquireFrom("job/b", originAt(addressB), ready))
	env.expectPrimary("job", "", "a was reported off but is running")
}

func TestACallWithAnEndedSessionVoidsAWaitingConfirmation(t *testing.T) {
	env := heldFrom(t, originAt(addressA))
	env.expireHolder()
	confirmation := cluster.Request{Kind: cluster.RequestConfirmOff, Host: "a", By: "anna", Reason: "test"}
	id := env.Do(cluster.RequestCmd{Request: confirmation}).ID
	env.ExpectRejected(env.acquireFrom("job/a", originAt(addressA), serving))
	must.Equal(t, env.State().Request(id).Rule, cluster.RuleStale)
}

func TestTheAddressesOfTheCallerRefineItsSource(t *testing.T) {
	env := newTestEnv(t, leaseSpec("job", "ab"))
	for _, c := range []struct{ name, source, local, want string }{
		{"a virtual IP", unknown, addressA + " " + unknown, addressA},
		{"localhost", "127.0.0.1", addressA, addressA},
		{"NAT", gateway, addressA, gateway},
		{"another member behind NAT", gateway, addressB, addressB},
		{"another host, whatever it reports", addressB, addressA + " " + addressB, addressB},
	} {
		m := env.newUpdate("job/a", ready)
		m.SetAddress(&env.State().Registry, c.source, strings.Fields(c.local))
		if m.Origin.Address != c.want {
			t.Errorf("%s: the address is %s, want %s", c.name, m.Origin.Address, c.want)
		}
	}
}

// The witnesses know no earlier address of a member that has never connected. If a clone could start
// the first session, a power-off of the original would count as fencing the clone.
func TestACloneCannotStartTheFirstSession(t *testing.T) {
	for _, c := range []struct {
		name, source, local string
		isAccepted          bool
	}{
		{"a machine without any address of the host", unknown, unknown, false},
		{"the host, from a virtual IP", unknown, unknown + " " + addressA, true},
		{"a container behind NAT", gateway, unknown, true},
		{"a container on the host", addressA, unknown, true},
		{"a client that reports no addresses", unknown, "", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			env := newTestEnv(t, leaseSpec("job", "ab"))
			first := env.acquireFrom("job/a", originAt(c.source), ready)
			first.SetAddress(&env.State().Registry, c.source, strings.Fields(c.local))
			if !c.isAccepted {
				env.ExpectRejectedAs(entry.CodeForbidden, api.RuleMemberAddress, first)
				env.ExpectEvent("member-conflict", "stop the clone")
				cfg := env.Config()
				cfg.Hosts[0].NATAddresses = []string{c.source}
				env.MustApply(witness.Configure{Config: cfg})
			}
			env.MustApply(first)
		})
	}
}
