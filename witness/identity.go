package witness

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// The state holds who may become a witness and which certificates there are. The
// key of the authority that signs them is sealed like the secrets of devices;
// this package keeps texts, witness/member/pki has the cryptography.

type (
	// Authority is the certificate authority of the witnesses. Proposed again with
	// the same certificate, it is only sealed anew; with another one it replaces
	// the old one if Replace says so.
	Authority struct {
		Cert    string `json:"cert"`             // PEM
		Key     string `json:"key"`              // PEM, sealed
		Gossip  string `json:"gossip,omitempty"` // key of the hints between witnesses, sealed
		Replace bool   `json:"replace,omitempty"`
		By      string `json:"by,omitempty"`
	}
	// Invite lets one new witness in, once.
	Invite struct {
		Hash string `json:"hash"`           // of its secret, in hexadecimal
		Name string `json:"name,omitempty"` // whom it is for; empty = anybody
		TTL  Time   `json:"ttl"`            // of cluster time
		By   string `json:"by"`
	}
	// Enrol uses an invitation: the leader will take the witness in as soon as it
	// answers at its peer address. It may be repeated with the same key.
	Enrol struct {
		Hash string `json:"hash"`
		Name string `json:"name"`
		Peer string `json:"peer"` // host:port
		Key  string `json:"key"`  // fingerprint of its public key
		From string `json:"from"` // address that it asked from
	}
	// Enrolled says that the leader has taken a witness in.
	Enrolled struct {
		Name string `json:"name"`
	}
	// Certificate is one that was signed, or that a witness uses. Each is known by
	// its serial number; of a witness only the latest is kept.
	Certificate struct {
		Serial string `json:"serial"`
		Kind   string `json:"kind"` // witness or principal
		Name   string `json:"name"`
		From   int64  `json:"from"` // Unix seconds
		Until  int64  `json:"until"`
		Issuer string `json:"issuer,omitempty"`
		By     string `json:"by,omitempty"` // who asked for it
		// Left is the last warning about its end: below so many days; 0 = none,
		// -1 = it has ended, -2 = that was long ago, and it is forgotten.
		Left int `json:"left,omitempty"`
	}
)

func (Authority) kind() string   { return "authority" }
func (Invite) kind() string      { return "invite" }
func (Enrol) kind() string       { return "enrol" }
func (Enrolled) kind() string    { return "enrolled" }
func (Certificate) kind() string { return "certificate" }

func (c Invite) asked() (by, what string) { return c.By, "an invitation for a witness" }
func (c Enrol) asked() (by, what string) {
	return c.Name + " at " + c.From, "membership with an invitation"
}
func (c Certificate) asked() (by, what string) { return c.By, "a certificate of " + c.Name }

var (
	_ petition = Certificate{}
	_ petition = Invite{}
	_ petition = Enrol{}
)

// Invitation is an invitation and what became of it.
type Invitation struct {
	Invite
	Made Time   `json:"made"`
	Used *Enrol `json:"used,omitempty"`
	Done bool   `json:"done,omitempty"` // the witness is a member
}

// Forgotten is the warning after which a certificate is not kept any more.
const Forgotten = -2

const (
	maxInvites      = 100
	maxCertificates = 1000
	maxInviteTTL    = 30 * 24 * time.Hour
	// enrolTime is how long the leader looks out for a witness that has used its
	// invitation.
	enrolTime = 24 * time.Hour
)

// Authority returns the authority of the witnesses; nil = they have none.
func (s *State) Authority() *Authority { return s.authority }

// Invitation returns the invitation with this hash, or nil.
func (s *State) Invitation(hash string) *Invitation { i, _ := s.invites.Get(hash); return i }

// Awaited returns the witnesses that have used their invitation and are no
// members yet.
func (s *State) Awaited() []Enrol {
	var out []Enrol
	for _, i := range s.invites.All() {
		if i.Used != nil && !i.Done && s.Now < i.Made+i.TTL+enrolTime && s.Removed(i.Used.Name) == 0 {
			out = append(out, *i.Used)
		}
	}
	return out
}

// Certificates returns the certificates that are known, by serial number.
func (s *State) Certificates() []*Certificate { return values(s.certificates.All()) }

func (a *applier) identity(cmd Command) {
	switch c := cmd.(type) {
	case Authority:
		a.authority(c)
	case Invite:
		a.invite(c)
	case Enrol:
		a.enrol(c)
	case Enrolled:
		a.enrolled(c)
	case Certificate:
		a.certificate(c)
	}
}

func (a *applier) authority(c Authority) {
	old := a.s.authority
	switch {
	case c.Cert == "" || len(c.Cert)+len(c.Key)+len(c.Gossip) > 20*maxKeyText || SealedVersion(c.Key) == 0 || c.Gossip != "" && SealedVersion(c.Gossip) == 0:
		a.res.Err = errorf(CodeInvalid, "an authority has a certificate, and its key is sealed")
		return
	case old != nil && old.Cert != c.Cert && !c.Replace:
		a.res.Err = errorf(CodeConflict, "the witnesses have an authority already")
		return
	case old == nil || old.Cert != c.Cert:
		a.event(Event{Kind: "authority", Level: LevelWarn, Text: "the witnesses have a new certificate authority, by " + orUnknown(c.By)})
	}
	c.Replace = false
	a.s.authority, a.extra = &c, []byte(c.Key)
	a.dropDataKeys()
}

func (a *applier) invite(c Invite) {
	for hash, i := range a.s.invites.All() {
		if a.s.Now >= i.Made+i.TTL+enrolTime {
			a.s.invites = a.s.invites.Delete(hash)
		}
	}
	switch {
	case len(c.Hash) != 64 || c.TTL <= 0 || c.TTL > maxInviteTTL || len(c.Name) > 63 || len(c.By) > maxNamed:
		a.res.Err = errorf(CodeInvalid, "an invitation is good for up to %s", maxInviteTTL)
	case a.s.authority == nil:
		a.res.Err = errorf(CodeRefused, "the witnesses have no authority of their own: give the new one a certificate of yours, start it with `join: true`, and call `witnessctl member add`")
	case a.s.Invitation(c.Hash) != nil:
		a.res.Err = errorf(CodeConflict, "there is such an invitation")
	case a.s.invites.Len() >= maxInvites:
		a.res.Err = errorf(CodeExhausted, "%d invitations are kept already; they go a day after they end", maxInvites)
	default:
		a.s.invites = a.s.invites.Set(c.Hash, &Invitation{Invite: c, Made: a.s.Now})
		whom := "any new witness"
		if c.Name != "" {
			whom = "witness " + c.Name
		}
		a.event(Event{Kind: "invited", Level: LevelWarn, Text: fmt.Sprintf("%s may join within %s: invited by %s", whom, c.TTL, orUnknown(c.By))})
	}
}

// Refuses says why an invitation is good for nothing now, or returns nil.
func (s *State) Refuses(c Enrol) *Error {
	i := s.Invitation(c.Hash)
	switch {
	case i == nil:
		return refusedf("join.unknown", "there is no such invitation, or it ended long ago: ask for a new one, `witnessctl member invite`")
	case i.Used != nil && (i.Used.Key != c.Key || i.Used.Name != c.Name):
		return refusedf("join.used", "this invitation was used by %s from %s: each lets one witness in. If that was not you, remove it with `witnessctl member remove`", i.Used.Name, i.Used.From)
	case s.Now >= i.Made+i.TTL:
		return refusedf("join.expired", "this invitation has ended: ask for a new one, `witnessctl member invite`")
	case i.Name != "" && i.Name != c.Name:
		return refusedf("join.name", "this invitation is for witness %s", i.Name)
	case i.Used == nil && s.WasWitness(c.Name), s.Removed(c.Name) != 0:
		return refusedf("join.name-taken", "there is, or was, a witness %s: its vote must not be cast twice, so a new witness needs a new name", c.Name)
	case c.Name == "" || len(c.Name) > 63 || c.Peer == "" || len(c.Peer) > 255 || len(c.Key) > 64 || len(c.From) > 100 || strings.ContainsAny(c.Name, "/ "):
		return errorf(CodeInvalid, "a new witness needs a name and a peer address")
	}
	return nil
}

// WasWitness says whether a name has ever been that of a witness, as far as it is
// known. W1 is w1: whoever checks a certificate makes no difference between them.
func (s *State) WasWitness(name string) bool {
	for known := range s.nodeKeys.All() {
		if strings.EqualFold(known, name) {
			return true
		}
	}
	for removed := range s.removed.All() {
		if strings.EqualFold(removed, name) {
			return true
		}
	}
	for _, i := range s.invites.All() {
		if i.Used != nil && strings.EqualFold(i.Used.Name, name) {
			return true
		}
	}
	return slices.ContainsFunc(s.Certificates(), func(c *Certificate) bool { return c.Kind == "witness" && strings.EqualFold(c.Name, name) })
}

func (a *applier) enrol(c Enrol) {
	if a.res.Err = a.s.Refuses(c); a.res.Err != nil {
		return
	}
	i := *a.s.Invitation(c.Hash)
	if i.Used != nil {
		return // the answer was lost
	}
	i.Used = &c
	a.s.invites = a.s.invites.Set(c.Hash, &i)
	a.event(Event{Kind: "enrolled", Level: LevelWarn, Text: fmt.Sprintf("witness %s at %s has used the invitation of %s; it is taken in when it answers", c.Name, c.Peer, orUnknown(i.By))})
}

func (a *applier) enrolled(c Enrolled) {
	for hash, i := range a.s.invites.All() {
		if i.Used != nil && i.Used.Name == c.Name && !i.Done {
			done := *i
			done.Done = true
			a.s.invites = a.s.invites.Set(hash, &done)
			a.event(Event{Kind: "joined", Text: fmt.Sprintf("witness %s at %s is a member", c.Name, i.Used.Peer)})
		}
	}
}

func (a *applier) certificate(c Certificate) {
	if c.Serial == "" || len(c.Serial) > 64 || c.Kind != "witness" && c.Kind != "principal" && c.Kind != "qdevice" || c.Name == "" || len(c.Name) > 63 || len(c.Issuer)+len(c.By) > maxKeyText {
		a.res.Err = errorf(CodeInvalid, "that is no certificate of a witness or a principal")
		return
	}
	if c.Left == Forgotten {
		a.s.certificates = a.s.certificates.Delete(c.Serial)
		return
	}
	old, known := a.s.certificates.Get(c.Serial)
	if known && *old == c {
		return
	}
	for _, other := range a.s.Certificates() {
		if other.Serial != c.Serial && (c.Kind == "witness" && other.Kind == c.Kind && other.Name == c.Name || !known && a.s.certificates.Len() >= maxCertificates && other.Left < 0) {
			a.s.certificates = a.s.certificates.Delete(other.Serial)
		}
	}
	if !known && a.s.certificates.Len() >= maxCertificates {
		a.res.Err = errorf(CodeExhausted, "%d certificates are good already", maxCertificates)
		return
	}
	a.s.certificates = a.s.certificates.Set(c.Serial, &c)
	until := time.Unix(c.Until, 0).UTC().Format("2006-01-02 15:04")
	switch {
	case known && c.Left != 0 && c.Left != old.Left, !known && c.Left != 0:
		a.event(Event{Kind: "certificate-ends", Level: LevelWarn, Text: c.Ends() + "; " + Told(c.Renewal())})
	case !known && c.By != "":
		a.event(Event{Kind: "certificate", Text: fmt.Sprintf("certificate for %s %s until %s, by %s", c.Kind, c.Name, until, c.By)})
	case !known:
		a.event(Event{Kind: "certificate", Text: fmt.Sprintf("%s %s uses a certificate that is good until %s", c.Kind, c.Name, until)})
	}
}

// Ends words the warning about the end of a certificate.
func (c *Certificate) Ends() string {
	until := time.Unix(c.Until, 0).UTC().Format("2006-01-02 15:04")
	if c.Left < 0 {
		return fmt.Sprintf("the certificate of %s %s has ended on %s UTC", c.Kind, c.Name, until)
	}
	return fmt.Sprintf("the certificate of %s %s ends on %s UTC, within %d days", c.Kind, c.Name, until, c.Left)
}

// Renewal says how a certificate is renewed that its user did not renew.
func (c *Certificate) Renewal() []Remedy {
	if c.Kind == "principal" {
		return []Remedy{{Text: "a new one for " + c.Name + ", where its files are:", Run: "witnessctl cert issue " + c.Name}}
	}
	if c.Kind == "qdevice" {
		return []Remedy{{Text: "a new one for the nodes of " + c.Name + ", from the corosync.conf of one of them:", Run: "witnessctl cluster adopt --corosync corosync.conf"}}
	}
	return []Remedy{{Text: "it renews one that the witnesses have signed by itself; one of your own authority: replace its files, and then", On: c.Name, Run: "witnessd doctor"}}
}

// Warning is the warning that is due about a certificate at a wall time, in Unix
// seconds: 30, 14 or 7 days before its end, but not before the last third of its
// life; -1 when it has ended, -2 a month later, 0 when none is due. A certificate that was replaced
// is of no interest.
func (s *State) Warning(c *Certificate, now int64) int {
	left := c.Until - now
	if left < -30*24*3600 {
		return Forgotten
	}
	if slices.ContainsFunc(s.Certificates(), func(o *Certificate) bool { return o.Kind == c.Kind && o.Name == c.Name && o.Until > c.Until }) {
		return 0
	}
	if left <= 0 {
		return -1
	}
	due := 0
	for _, days := range [...]int{30, 14, 7} {
		if left < min(int64(days)*24*3600, (c.Until-c.From)/3) {
			due = days
		}
	}
	return due
}

func (s *State) restoreIdentity(snap *snapshot) error {
	s.authority = snap.Authority
	for _, i := range snap.Invites {
		if i == nil {
			return fmt.Errorf("an empty invitation")
		}
		s.invites = s.invites.Set(i.Hash, i)
	}
	for _, c := range snap.Certs {
		if c == nil {
			return fmt.Errorf("an empty certificate")
		}
		s.certificates = s.certificates.Set(c.Serial, c)
	}
	return nil
}
