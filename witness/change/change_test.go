package change_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/change"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/host"
	"github.com/quorate/quorate/witness/membership"
	"github.com/quorate/quorate/witness/recovery"
	"github.com/quorate/quorate/witness/secret"
)

var twoPerson = change.Policy{Ticket: change.TicketRequired, Approval: change.ApprovalTwoPerson}

// fixture has the admins anna and carl, and the approver ben. The admin root issued their tokens
// before the policy was applied. The state is restored from a snapshot after each entry.
type fixture struct {
	*memlog.Log
	t *testing.T
}

func newFixture(t *testing.T, policy change.Policy, freezes ...recovery.FreezeSpec) *fixture {
	f := &fixture{memlog.NewTwoSites(t), t}
	f.RestartAfterEachEntry = true
	f.addUser("root", "anna", access.RoleAdmin)
	f.addUser("root", "carl", access.RoleAdmin)
	f.addUser("root", "ben", access.RoleApprover)
	cfg := f.Config()
	cfg.ChangeReview = policy
	cfg.Freezes = freezes
	f.MustApply(witness.Configure{Config: cfg})
	return f
}

// sendAs attributes a command to a principal that presents its first token, as the API does.
func (f *fixture) sendAs(principal, ticket string, cmd entry.Command) entry.Command {
	who := entry.Attribution{Principal: principal, Reason: "because", Ticket: ticket}
	if p := f.State().Principal(principal); p != nil && len(p.Tokens) > 0 {
		who.Accounts = p.Tokens[0].Accounts
	}
	who.Accounts = f.State().WithLinkedAccounts(who.Accounts, principal)
	return memlog.RoundTripCommand(f.t, witness.AttributedCommand{Attribution: who, Cmd: cmd})
}

func (f *fixture) addUser(issuer, name, role string) {
	f.MustApply(f.sendAs(issuer, "", f.SetPrincipalCommand(name, access.KindUser, role)))
	f.issueToken(issuer, name)
}

func (f *fixture) issueToken(issuer, name string) {
	token := access.Token{ID: name, Hash: strings.Repeat("a", 64), CreatedBy: issuer}
	f.MustApply(f.sendAs(issuer, "", access.AddToken{Principal: name, Token: token}))
}

// newChange returns the command for a change, in the form in which the API proposes it.
func (f *fixture) newChange(by string, review change.Request, edit func(*witness.Config)) entry.Command {
	cfg := f.Config()
	edit(&cfg)
	cmd := witness.Configure{Config: cfg, By: by, Review: review}
	return f.State().ConfigCommands(cmd, fmt.Sprint("upload", f.State().Index))[0]
}

// submit makes a change with a ticket, and returns its ID.
func (f *fixture) submit(by string, review change.Request, edit func(*witness.Config)) uint64 {
	f.t.Helper()
	res := f.Do(f.sendAs(by, "CHG-1", f.newChange(by, review, edit)))
	must.Equal(f.t, res.Err, nil)
	return res.ID
}

func (f *fixture) approve(by string, id uint64, inactiveFreezes ...string) entry.Command {
	verdict := change.Verdict{Change: id, By: by}
	return f.sendAs(by, "", change.Approve{Verdict: verdict, InactiveFreezes: inactiveFreezes})
}

func (f *fixture) review(by, ticket string, id uint64) entry.Command {
	return f.sendAs(by, ticket, change.Review{Verdict: change.Verdict{Change: id, By: by}})
}

func (f *fixture) expectStatus(id uint64, want string) {
	f.t.Helper()
	must.Equal(f.t, f.State().Changes.Get(id).Status, want)
}

func (f *fixture) expectRule(rule string, cmd entry.Command, parts ...string) {
	f.t.Helper()
	version := f.State().ConfigVersion
	f.ExpectRejectedAs(entry.CodeRefused, rule, cmd, parts...)
	must.Equal(f.t, f.State().ConfigVersion, version)
}

// setFenceLimit returns a change to the cluster crm.
func setFenceLimit(limit int) func(*witness.Config) {
	return func(cfg *witness.Config) { cfg.Clusters[0].FenceLimit = limit }
}

func turnReviewOff(cfg *witness.Config) { cfg.ChangeReview = change.Policy{} }

var (
	normal    = change.Request{}
	emergency = change.Request{Emergency: true}
)

func TestAChangeTakesEffectOnlyWithTicketAndApproval(t *testing.T) {
	f := newFixture(t, twoPerson)
	f.expectRule(change.RuleTicket, f.sendAs("anna", "", f.newChange("anna", normal, setFenceLimit(7))))
	id := f.submit("anna", normal, setFenceLimit(7))
	f.ExpectEvent("change-submitted", "CHG-1")
	must.Equal(t, f.State().Config.Clusters[0].FenceLimit, 0)
	must.Equal(t, f.submit("anna", normal, setFenceLimit(7)), id, "for a repeated submission")
	other := f.submit("carl", normal, setFenceLimit(8))

	f.expectRule(change.RuleSecondPerson, f.approve("anna", id))
	f.MustApply(f.approve("ben", id))
	f.ExpectEvent("change-approved", "ben approved")
	f.ExpectEvent("configured", "anna applied")
	f.ExpectEvent("configured", "CHG-1")
	must.Equal(t, f.State().Config.Clusters[0].FenceLimit, 7)
	must.Equal(t, f.State().Changes.Get(id).Version, f.State().ConfigVersion)
	must.Equal(t, len(f.State().Changes.Get(id).Content), 0)

	f.expectStatus(other, change.StatusSuperseded)
	f.ExpectRejected(f.approve("ben", other), "status 'superseded'")
	f.ExpectRejected(f.approve("ben", id), "has the status 'applied'")
}

func TestThePolicyProtectsItself(t *testing.T) {
	f := newFixture(t, twoPerson)
	cfg := f.Config()
	turnReviewOff(&cfg)
	f.expectRule(change.RuleTicket, witness.Configure{Config: cfg})
	f.expectRule(change.RuleIdentity, f.sendAs("", "CHG-1", witness.Configure{Config: cfg}))
	res := f.Do(f.sendAs("anna", "CHG-1", witness.Configure{Config: cfg, By: "anna"}))
	f.expectStatus(res.ID, change.StatusPending)
	must.Equal(t, f.State().Config.ChangeReview, twoPerson)
	f.MustApply(f.approve("carl", res.ID))
	must.Equal(t, f.State().Config.ChangeReview.IsEnabled(), false)
}

func TestApprovalRequiresAccessControl(t *testing.T) {
	l := memlog.NewBootstrapped(t)
	l.ExpectRejected(witness.Configure{Config: witness.Config{ChangeReview: twoPerson}},
		"because access control is off")
}

func TestDescriptionsNeedNoReview(t *testing.T) {
	f := newFixture(t, twoPerson)
	cfg := f.Config()
	cfg.Sites = slices.Clone(cfg.Sites)
	cfg.Sites[0].Region = "eu-west"
	cfg.Clusters[0].DependsOn = []string{} // A snapshot does not keep the difference from nil.
	f.MustApply(witness.Configure{Config: cfg})
	must.Equal(t, f.State().Config.Sites[0].Region, "eu-west")
	cfg.Sites[0].Jurisdiction = "IE"
	f.expectRule(change.RuleTicket, witness.Configure{Config: cfg})
}

func TestOneAdminCannotActAsTwoUsers(t *testing.T) {
	for name, tc := range map[string]struct {
		setUp                    func(f *fixture)
		author, approver, reason string
	}{
		"the author creates an approver": {
			func(f *fixture) { f.addUser("anna", "eve", access.RoleApprover) },
			"anna", "eve", "anna issued the credential of eve",
		},
		"the approver creates an author": {
			func(f *fixture) { f.addUser("anna", "eve", access.RoleAdmin) },
			"eve", "anna", "anna issued the credential of eve",
		},
		"the author creates an admin who creates an approver": {
			func(f *fixture) {
				f.addUser("anna", "eve", access.RoleAdmin)
				f.addUser("eve", "fay", access.RoleApprover)
			},
			"anna", "fay", "anna issued the credential of fay",
		},
		"one admin creates both": {
			func(f *fixture) {
				f.addUser("anna", "eve", access.RoleAdmin)
				f.addUser("anna", "fay", access.RoleApprover)
			},
			"eve", "fay", "anna issued the credentials of both",
		},
		"the author replaces the token of a real approver": {
			func(f *fixture) {
				f.MustApply(access.RevokeToken{ID: "ben", By: "anna"})
				f.issueToken("anna", "ben")
			},
			"anna", "ben", "anna issued the credential of ben",
		},
		"the author adds a login to a real approver": {
			func(f *fixture) {
				cmd := f.SetPrincipalCommand("ben", access.KindUser, access.RoleApprover)
				cmd.Principal.Logins = []string{"private@example.org"}
				f.MustApply(f.sendAs("anna", "", cmd))
			},
			"anna", "ben", "anna issued the credential of ben",
		},
		"the author issued the token before the policy": {
			func(*fixture) {},
			"root", "ben", "root issued the credential of ben",
		},
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t, twoPerson)
			tc.setUp(f)
			id := f.submit(tc.author, normal, setFenceLimit(7))
			f.expectRule(change.RuleSecondPerson, f.approve(tc.approver, id), tc.reason)
			id = f.submit(tc.author, emergency, setFenceLimit(7))
			f.expectRule(change.RuleSecondPerson, f.review(tc.approver, "", id), tc.reason)
		})
	}
}

func TestCertificatesRecordTheirIssuer(t *testing.T) {
	f := newFixture(t, twoPerson)
	cert := membership.Certificate{Serial: "1", Kind: "principal", Name: "ben", NotAfter: 1 << 40, By: "anna"}
	f.MustApply(f.sendAs("anna", "", cert))
	ben := entry.Actor{Principal: "ben", Accounts: f.State().CertificateAccounts("1")}
	same, _ := f.State().MayBeControlledByOneUser(entry.Actor{Principal: "anna"}, ben)
	must.Equal(t, same, true)
	same, _ = f.State().MayBeSameUser(entry.Actor{Principal: "anna"}, ben)
	must.Equal(t, same, false, "for the approval of a power-off")
}

func TestTheOwnerOfAServiceAccountIsItsAuthor(t *testing.T) {
	f := newFixture(t, twoPerson)
	setOwner := func(owner string) {
		cmd := f.SetPrincipalCommand("ci", access.KindServiceAccount, access.RoleAdmin)
		cmd.Principal.Owner = owner
		f.MustApply(cmd)
	}
	setOwner("anna")
	id := f.submit("ci", normal, setFenceLimit(7))
	setOwner("carl")
	f.expectRule(change.RuleSecondPerson, f.approve("anna", id))
	f.MustApply(f.approve("ben", id))
}

func TestPermissionsAreCheckedAtTheApproval(t *testing.T) {
	f := newFixture(t, twoPerson)
	f.MustApply(f.SetPrincipalCommand("local", access.KindUser, "approver cluster=crm"))
	id := f.submit("anna", normal, setFenceLimit(7))
	f.expectRule("access.scope", f.approve("local", id))
	f.MustApply(f.SetPrincipalCommand("anna", access.KindUser, access.RoleViewer))
	f.expectRule("access.role", f.approve("ben", id), "anna")

	f.submit("carl", emergency, func(cfg *witness.Config) {
		cfg.Tiers = slices.Clone(cfg.Tiers)
		cfg.Tiers[1].ApproveRoles = []string{access.RoleAdmin}
	})
	f.expectRule("access.scope", f.approve("ben", f.submit("carl", normal, setFenceLimit(8))))
}

func TestAnApprovalNeedsTheConfirmationOfNewLosses(t *testing.T) {
	f := newFixture(t, twoPerson)
	id := f.submit("anna", normal, func(cfg *witness.Config) { cfg.Clusters[0].Fencing = cluster.FencingNone })
	f.MustApply(memlog.PutTxn("/service/crm/members/pg-n1", `{"role":"replica","state":"running"}`, 0))
	f.expectRule("config.confirm", f.approve("ben", id))
	f.expectStatus(id, change.StatusPending)
}

func TestFreezes(t *testing.T) {
	freeze := recovery.FreezeSpec{Name: "closing", During: []string{"Mon"}, Clusters: []string{"crm"}}
	f := newFixture(t, change.Policy{DuringFreeze: change.FreezeBlock}, freeze)
	for _, edit := range []func(*witness.Config){
		setFenceLimit(7),
		func(cfg *witness.Config) { cfg.Hosts[0].Addresses = []string{"10.0.0.99"} },
		func(cfg *witness.Config) { cfg.Devices = []host.Device{{Name: "bmc", Driver: "ipmi"}} },
		func(cfg *witness.Config) { cfg.Freezes = nil },
	} {
		f.expectRule("freeze.closing", f.newChange("anna", normal, edit))
	}
	f.submit("anna", normal, func(cfg *witness.Config) { cfg.Clusters[1].FenceLimit = 7 })
	f.submit("anna", change.Request{InactiveFreezes: []string{"closing"}}, setFenceLimit(7))
	must.Equal(t, f.State().Config.Clusters[0].FenceLimit, 7)

	f = newFixture(t, twoPerson, freeze)
	id := f.submit("anna", normal, setFenceLimit(7))
	f.expectRule("freeze.closing", f.approve("ben", id))
	f.MustApply(f.approve("ben", id, "closing"))
}

func TestAnEmergencyChangeStaysFlaggedUntilItsReview(t *testing.T) {
	f := newFixture(t, twoPerson, recovery.FreezeSpec{Name: "closing", During: []string{"Mon"}})
	f.expectRule(change.RuleReason, f.newChange("anna", emergency, turnReviewOff))
	f.MustApply(f.sendAs("anna", "", f.newChange("anna", emergency, turnReviewOff)))
	id := f.State().ConfigVersion
	f.ExpectEvent("emergency-change", "anna applied emergency change")
	must.Equal(t, f.State().Config.ChangeReview.IsEnabled(), false)

	f.expectRule(change.RuleSecondPerson, f.review("anna", "INC-1", id))
	f.expectRule(change.RuleTicket, f.review("ben", "", id))
	f.expectStatus(id, change.StatusUnreviewed)
	f.MustApply(f.review("ben", "INC-1", id))
	f.expectStatus(id, change.StatusReviewed)
	must.Equal(t, f.State().Changes.Get(id).Author.Ticket, "INC-1")
}

func TestOneAdminCannotIssueBothSidesOfAReview(t *testing.T) {
	f := newFixture(t, twoPerson)
	f.addUser("anna", "author", access.RoleAdmin)
	id := f.submit("author", emergency, turnReviewOff)
	f.addUser("anna", "reviewer", access.RoleApprover)
	f.expectRule(change.RuleSecondPerson, f.review("reviewer", "", id))
	f.MustApply(f.review("ben", "", id))
}

func TestABreakGlassChangeCanBeReviewed(t *testing.T) {
	f := newFixture(t, twoPerson)
	sendAsAnna := func(review change.Request) entry.Command {
		who := entry.Attribution{Principal: access.BreakGlassName, By: "anna", Reason: "outage", Ticket: "INC-1"}
		return witness.AttributedCommand{Attribution: who, Cmd: f.newChange("anna", review, setFenceLimit(7))}
	}
	f.expectRule(change.RuleIdentity, sendAsAnna(normal))
	id := f.Do(sendAsAnna(emergency)).ID
	f.expectRule(change.RuleSecondPerson, f.review("anna", "", id))
	f.MustApply(f.review("ben", "", id))
}

func TestPendingChangesExpire(t *testing.T) {
	f := newFixture(t, twoPerson)
	id := f.submit("anna", normal, setFenceLimit(7))
	f.Advance(24*time.Hour - time.Second)
	must.Equal(t, len(f.State().Changes.DueCommands(f.Now())), 0)
	f.Advance(time.Second)
	f.expectRule(change.RuleExpired, f.approve("ben", id))
	f.MustApply(f.State().Changes.DueCommands(f.Now())...)
	f.expectStatus(id, change.StatusExpired)
}

func TestTheStateIsBounded(t *testing.T) {
	f := newFixture(t, twoPerson)
	f.RestartAfterEachEntry = false
	f.expectRule(change.RuleLimit, f.sendAs("anna", "CHG-1", witness.Configure{
		Config: witness.Config{}, ConfirmedLosses: []string{strings.Repeat("x", 8<<20)},
	}))
	long := change.Summary{Lines: slices.Repeat([]string{strings.Repeat("x", 1020)}, 40)}
	first := f.submit("anna", change.Request{Emergency: true, Summary: long}, setFenceLimit(1))
	must.Equal(t, f.State().Changes.Get(first).Summary.Omitted, 8)
	for round := range 5 {
		for i := range 16 {
			f.submit("anna", normal, setFenceLimit(20+i))
		}
		f.expectRule(change.RuleLimit, f.sendAs("anna", "CHG-1", f.newChange("anna", normal, setFenceLimit(99))))
		f.submit("anna", emergency, setFenceLimit(2+round))
	}
	must.Equal(t, len(f.State().Changes.All()), 50+6)
	for i := range 94 {
		f.submit("anna", emergency, setFenceLimit(20+i%2))
	}
	f.expectRule(change.RuleLimit, f.sendAs("anna", "", f.newChange("anna", emergency, setFenceLimit(99))))
	f.expectStatus(first, change.StatusUnreviewed)
}

func TestARestoreNeedsAReview(t *testing.T) {
	f := newFixture(t, twoPerson)
	pending := f.submit("anna", normal, setFenceLimit(7))
	restore := f.RestoreCommand("w9")
	restore.By = "anna"
	must.Equal(t, f.DoAtIndex(1000, restore).Err, nil)
	f.expectStatus(pending, change.StatusSuperseded)
	f.expectRule(change.RuleSecondPerson, f.review("anna", "", 1000))
	f.MustApply(f.review("ben", "", 1000))
}

func TestAPendingSecretKeepsItsDataKey(t *testing.T) {
	f := newFixture(t, twoPerson)
	f.submit("anna", normal, func(cfg *witness.Config) {
		settings := map[string]string{"password": "sealed:v1:x"}
		cfg.Devices = []host.Device{{Name: "bmc", Driver: "redfish", Settings: settings}}
	})
	keyring := secret.Keyring{KeyUsers: f.State()}
	keyring.Load([]secret.DataKey{{Version: 1}, {Version: 2}, {Version: 3}})
	secret.Tx{State: &keyring}.DropUnusedDataKeys()
	must.Equal(t, len(keyring.DataKeys()), 2)
	must.Equal(t, keyring.DataKeys()[0].Version, 1)
}
