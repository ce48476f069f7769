package membership_test

import (
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/membership"
)

// newRestartingLog returns a log whose witness restarts from a snapshot after each entry.
func newRestartingLog(t *testing.T) *memlog.Log {
	l := memlog.NewBootstrapped(t)
	l.RestartAfterEachEntry = true
	return l
}

var builtinCA = membership.CA{Cert: "PEM", Key: "sealed:v1:a", GossipKey: "sealed:v1:b"}

// An invitation admits one witness, once, before it expires. A second use is refused and produces
// an event.
func TestInvitations(t *testing.T) {
	l := newRestartingLog(t)
	hash := strings.Repeat("a", 64)
	invite := membership.Invite{Hash: hash, TTL: time.Hour, By: "ann"}
	l.ExpectRejectedAs(entry.CodeRefused, "", invite)
	l.MustApply(builtinCA)
	l.AdvanceTo(entry.Time(time.Minute)).MustApply(invite)
	l.ExpectRejectedAs(entry.CodeConflict, "", invite)
	w2 := membership.Enroll{Hash: hash, Name: "w2", Peer: "10.0.2.11:7400", KeyFingerprint: "k2", From: "10.0.2.11"}
	l.AdvanceTo(entry.Time(2*time.Minute)).MustApply(w2, w2) // The witness retries if the response is lost.
	if got := l.State().PendingEnrollments(); len(got) != 1 || got[0] != w2 {
		t.Errorf("awaited: %+v", got)
	}
	thief := membership.Enroll{Hash: hash, Name: "w3", Peer: "10.0.66.6:7400", KeyFingerprint: "k3", From: "10.0.66.6"}
	l.AdvanceTo(entry.Time(3*time.Minute)).ExpectRejectedAs(entry.CodeRefused, "join.used", thief)
	if len(l.LastEvents) != 1 || !strings.Contains(l.LastEvents[0].Text(), "10.0.66.6") {
		t.Errorf("a used invitation: %+v", l.LastEvents)
	}
	l.AdvanceTo(entry.Time(4 * time.Minute)).MustApply(membership.CompleteEnrollment{Name: "w2"})
	if got := l.State().PendingEnrollments(); len(got) != 0 {
		t.Errorf("still awaited: %+v", got)
	}
	other := membership.Invite{Hash: strings.Repeat("b", 64), Name: "w3", TTL: time.Minute, By: "ann"}
	l.AdvanceTo(entry.Time(5 * time.Minute)).MustApply(other)
	thief.Hash = other.Hash
	thief.Name = "w4"
	l.ExpectRejectedAs(entry.CodeRefused, "join.name", thief)
	thief.Name = "w3"
	l.AdvanceTo(entry.Time(7*time.Minute)).ExpectRejectedAs(entry.CodeRefused, "join.expired", thief)
}

func TestInvitationEndsWithThePermissionOfItsAuthor(t *testing.T) {
	l := newRestartingLog(t)
	l.MustApply(builtinCA, l.SetPrincipalCommand("root", access.KindUser, "admin"),
		l.SetPrincipalCommand("ann", access.KindUser, "admin"))
	first, second := strings.Repeat("a", 64), strings.Repeat("b", 64)
	for _, hash := range []string{first, second} {
		l.MustApply(membership.Invite{Hash: hash, TTL: time.Hour, By: "ann", Principal: "ann"})
	}
	l.MustApply(membership.Enroll{Hash: first, Name: "w2", Peer: "10.0.2.11:7400", KeyFingerprint: "k2"})
	l.MustApply(l.SetPrincipalCommand("ann", access.KindUser, "operator"))
	l.ExpectRejectedAs(entry.CodeRefused, "join.revoked", membership.Enroll{
		Hash:           second,
		Name:           "w3",
		Peer:           "10.0.3.11:7400",
		KeyFingerprint: "k3",
	})
}

// A witness that has used a stolen invitation can be removed before the leader adds it.
func TestRemovePendingEnrollment(t *testing.T) {
	l := newRestartingLog(t)
	hash := strings.Repeat("a", 64)
	l.MustApply(builtinCA)
	l.MustApply(membership.Invite{Hash: hash, TTL: time.Hour, By: "ann"})
	thief := membership.Enroll{Hash: hash, Name: "w6", Peer: "10.0.66.6:7400", KeyFingerprint: "k6", From: "10.0.66.6"}
	l.AdvanceTo(entry.Time(time.Minute)).MustApply(thief)
	removal := membership.Change{Op: membership.OpRemove, Name: "w6"}
	v, err := l.State().EvaluateMembershipChange(parseWitnesses("w1"), "w1", removal)
	if err != nil || v.Rule != "" || len(v.Steps) != 1 {
		t.Errorf("%+v, %v", v, err)
	}
	l.AdvanceTo(entry.Time(2 * time.Minute)).MustApply(membership.RecordChange{
		Op:   membership.OpRemove,
		Name: "w6",
		By:   "ann",
	})
	if got := l.State().PendingEnrollments(); len(got) != 0 {
		t.Errorf("still awaited: %+v", got)
	}
	// The removed witness cannot get another certificate.
	l.AdvanceTo(entry.Time(3*time.Minute)).ExpectRejectedAs(entry.CodeRefused, "join.name-taken", thief)
}

func TestCAIsNotReplacedByAccident(t *testing.T) {
	l := newRestartingLog(t)
	l.ExpectRejected(membership.CA{Cert: "PEM", Key: "in clear"})
	l.MustApply(builtinCA)
	other := builtinCA
	other.Cert = "OTHER"
	if l.ExpectRejected(other); l.State().CA().Cert != "PEM" {
		t.Error("it is replaced")
	}
	other.Replace = true
	if l.MustApply(other); len(l.LastEvents) != 1 || l.State().CA().Cert != "OTHER" {
		t.Errorf("it is not replaced: %+v", l.LastEvents)
	}
}

// Each expiry warning is emitted once, and a certificate that was renewed gets none.
func TestCertificateWarnings(t *testing.T) {
	const day = 24 * 3600
	l := newRestartingLog(t)
	c := membership.Certificate{
		Serial:    "1",
		Kind:      "principal",
		Name:      "patroni",
		NotBefore: 0,
		NotAfter:  365 * day,
		By:        "ann",
	}
	l.MustApply(c)
	warnings := 0
	for now := int64(0); now < 380*day; now += day / 2 {
		known := l.State().Certificates()[0]
		if due := l.State().CertificateWarningDays(known, now); due != known.WarningDays {
			next := *known
			next.WarningDays = due
			l.MustApply(next)
			warnings += len(l.LastEvents)
		}
	}
	if warnings != 4 { // The warnings come at 30, 14 and 7 days, and at the expiry.
		t.Errorf("%d warnings", warnings)
	}
	l.MustApply(membership.Certificate{
		Serial:    "2",
		Kind:      "principal",
		Name:      "patroni",
		NotBefore: 300 * day,
		NotAfter:  665 * day,
		By:        "ann",
	})
	if due := l.State().CertificateWarningDays(&c, 364*day); due != 0 {
		t.Errorf("a warning about a certificate that was renewed: %d", due)
	}
	short := membership.Certificate{Serial: "3", Kind: "principal", Name: "job", NotBefore: 0, NotAfter: day}
	if l.State().CertificateWarningDays(&short, day/2) != 0 || l.State().CertificateWarningDays(&short, day*3/4) != 7 {
		t.Error("a certificate for a day is warned about in its last third")
	}
	// Only the latest certificate of a witness is kept.
	l.MustApply(membership.Certificate{Serial: "4", Kind: "witness", Name: "w1", NotAfter: day})
	l.MustApply(membership.Certificate{Serial: "5", Kind: "witness", Name: "w1", NotAfter: 2 * day})
	if n := len(l.State().Certificates()); n != 3 {
		t.Errorf("%d certificates are kept", n)
	}
}

// The holder of an invitation or a certificate is listed, and can be removed, for as long as it
// could join.
func TestPendingWitnesses(t *testing.T) {
	l := newRestartingLog(t)
	want := func(wall time.Duration, list string) {
		t.Helper()
		got := ""
		for _, e := range l.State().PendingWitnesses([]string{"w1"}, wall.Milliseconds()) {
			got += e.Name + ":" + e.Credential + " "
		}
		if got != list {
			t.Errorf("%q, want %q", got, list)
		}
	}
	hash, week := strings.Repeat("a", 64), 7*24*time.Hour
	l.MustApply(builtinCA)
	l.MustApply(membership.Certificate{Serial: "1", Kind: "witness", Name: "w1", NotAfter: 1e6})
	l.MustApply(membership.Invite{Hash: hash, TTL: time.Hour, By: "ann"})
	want(0, ":invitation ")
	want(time.Hour, "")
	l.MustApply(membership.Enroll{Hash: hash, Name: "w6", Peer: "10.0.66.6:7400", KeyFingerprint: "k6"})
	want(0, "w6:invitation ")
	l.MustApply(membership.Certificate{Serial: "6", Kind: "witness", Name: "w6", NotAfter: 1e6})
	want(0, "w6:certificate ")
	// This invalid command deletes the expired invitation.
	l.AdvanceTo(entry.Time(week)).Do(membership.Invite{})
	want(week, "w6:certificate ")
	want(2*week, "")
	if _, err := l.State().EvaluateMembershipChange(parseWitnesses("w1"), "w1", membership.Change{
		Op:   membership.OpRemove,
		Name: "w6",
	}); err != nil {
		t.Errorf("its certificate cannot be made void: %v", err)
	}
	l.MustApply(membership.RecordChange{Op: membership.OpRemove, Name: "w6"})
	want(week, "")
}
