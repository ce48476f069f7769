package membership

import (
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// The state holds who may become a witness and which certificates there are. The
// key of the authority that signs them is sealed like the secrets of devices;
// this package keeps texts, internal/pki has the cryptography.

type (
	// CA is the certificate authority of the witnesses. Proposed again with
	// the same certificate, it is only sealed anew; with another one it replaces
	// the old one if Replace says so.
	CA struct {
		Cert      string `json:"cert"`             // PEM
		Key       string `json:"key"`              // PEM, sealed
		GossipKey string `json:"gossip,omitempty"` // key of the hints between witnesses, sealed
		Replace   bool   `json:"replace,omitempty"`
		By        string `json:"by,omitempty"`

		// The state machine maintains the following lists of certificates in PEM.
		FormerCerts  []string `json:"former,omitempty"`  // authorities that this one has replaced
		ExposedCerts []string `json:"exposed,omitempty"` // authorities whose key a removed witness has
	}
	// Invite lets one new witness in, once.
	Invite struct {
		Hash string        `json:"hash"`           // of its secret, in hexadecimal
		Name string        `json:"name,omitempty"` // whom it is for; empty = anybody
		TTL  time.Duration `json:"ttl"`            // of cluster time
		By   string        `json:"by"`
		// Witness has generated the secret. Its removal ends the invitation.
		Witness string `json:"witness,omitempty"`
		// Principal and Credential are checked again when the invitation is used.
		Principal  string           `json:"principal,omitempty"`
		Credential entry.Credential `json:"credential,omitzero"`
	}
	// Inviter is the operator who creates an invitation. The fields are those of [Invite].
	Inviter struct {
		By         string
		Principal  string
		Credential entry.Credential
	}
	// Enroll uses an invitation: the leader will take the witness in as soon as it
	// answers at its peer address. It may be repeated with the same key.
	Enroll struct {
		Hash           string `json:"hash"`
		Name           string `json:"name"`
		Peer           string `json:"peer"` // host:port
		KeyFingerprint string `json:"key"`  // fingerprint of its public key
		From           string `json:"from"` // address that it asked from
	}
	// CompleteEnrollment says that the leader has taken a witness in.
	CompleteEnrollment struct {
		Name string `json:"name"`
	}
	// Certificate is one that was signed, or that a witness uses. Each is known by
	// its serial number; of a witness only the latest is kept.
	Certificate struct {
		Serial         string `json:"serial"`
		Kind           string `json:"kind"` // witness or principal
		Name           string `json:"name"`
		NotBefore      int64  `json:"from"` // Unix seconds
		NotAfter       int64  `json:"until"`
		KeyFingerprint string `json:"key,omitempty"` // SHA-256 of the public key
		Issuer         string `json:"issuer,omitempty"`
		By             string `json:"by,omitempty"` // who asked for it
		// WarningDays is the last warning about its end: below so many days; 0 = none,
		// -1 = it has ended, -2 = that was long ago, and it is forgotten.
		WarningDays int `json:"left,omitempty"`
		// Accounts could have requested the certificate, and so may have its private key.
		Accounts entry.Accounts `json:"accounts,omitempty"`
	}
)

func (CA) CommandName() string                 { return "authority" }
func (Invite) CommandName() string             { return "invite" }
func (Enroll) CommandName() string             { return "enrol" }
func (CompleteEnrollment) CommandName() string { return "enrolled" }
func (Certificate) CommandName() string        { return "certificate" }
func (c Invite) Requester() (by string, what message.Message) {
	return c.By, message.New("command.invite")
}

func (c Enroll) Requester() (by string, what message.Message) {
	return c.Name + " at " + c.From, message.New("command.enroll")
}

func (c Certificate) Requester() (by string, what message.Message) {
	return c.By, message.New("command.certificate", "name", c.Name)
}

var (
	_ entry.Attributable = Certificate{}
	_ entry.Attributable = Invite{}
	_ entry.Attributable = Enroll{}
)

// Invitation is an invitation and what became of it.
type Invitation struct {
	Invite
	CreatedAt  entry.Time `json:"made"`
	Enrollment *Enroll    `json:"used,omitempty"`
	Done       bool       `json:"done,omitempty"` // the witness is a member
}

// WarningForgotten is the warning after which a certificate is not kept any more.
const WarningForgotten = -2

const (
	maxInvites      = 100
	maxCertificates = 1000
	maxInviteTTL    = 30 * 24 * time.Hour
	// enrolTime is how long the leader looks out for a witness that has used its
	// invitation.
	enrolTime = 24 * time.Hour
)

// CA returns the authority of the witnesses; nil = they have none.
func (s *Roster) CA() *CA { return s.authority }

// Invitation returns the invitation with this hash, or nil.
func (s *Roster) Invitation(hash string) *Invitation { i, _ := s.invites.Get(hash); return i }

// PendingEnrollments returns the witnesses that have used their invitation and are no
// members yet.
func (s *Roster) PendingEnrollments() []Enroll {
	var out []Enroll
	for _, i := range s.invites.All() {
		if i.Enrollment != nil && !i.Done && s.Now < i.CreatedAt.Add(i.TTL).Add(enrolTime) && s.WitnessRemovalIndex(i.Enrollment.Name) == 0 {
			out = append(out, *i.Enrollment)
		}
	}
	return out
}

// Certificates returns the certificates that are known, by serial number.
func (s *Roster) Certificates() []*Certificate { return textutil.CollectValues(s.certificates.All()) }

// CertificateAccounts returns the accounts that could have requested a certificate.
func (s *Roster) CertificateAccounts(serial string) entry.Accounts {
	if c, known := s.certificates.Get(serial); known {
		return c.Accounts
	}
	return ""
}

func (tx Tx) authority(c CA) {
	old := tx.State.authority
	switch {
	case c.Cert == "" || len(c.Cert)+len(c.Key)+len(c.GossipKey) > 20*entry.MaxKeyText || entry.SealedVersion(c.Key) == 0 || c.GossipKey != "" && entry.SealedVersion(c.GossipKey) == 0:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the certificate authority (CA) of the witnesses must have a certificate and an encrypted key")
		return
	case old != nil && old.Cert != c.Cert && !c.Replace:
		tx.Err = entry.Errorf(entry.CodeConflict, "the witness cluster already has a certificate authority (CA)")
		return
	case old == nil || old.Cert != c.Cert:
		tx.Emit(entry.Event{
			Kind: "ca-created", Severity: entry.SeverityWarn,
			Message: message.New("witness.ca-created", "by", c.By),
		})
	}
	c.Replace = false
	c.inheritHistory(old)
	tx.State.authority, tx.DigestExtra = &c, []byte(c.Key)
	tx.Hooks.SecretsResealed()
}

func (tx Tx) invite(c Invite) {
	for hash, i := range tx.State.invites.All() {
		if tx.State.Now >= i.CreatedAt.Add(i.TTL).Add(enrolTime) {
			tx.State.invites = tx.State.invites.Delete(hash)
		}
	}
	switch {
	case c.TTL <= 0 || c.TTL > maxInviteTTL:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"the invitation is invalid. Its lifetime must be positive and at most %s", maxInviteTTL)
	case max(len(c.Name), len(c.Witness)) > 63:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the invitation is invalid. A witness name must have at most 63 characters")
	case len(c.By) > textutil.MaxNameBytes:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the invitation is invalid. The name of its creator is too long")
	case len(c.Hash) != 64:
		tx.Err = entry.Errorf(entry.CodeInvalid, "the invitation is invalid. The hash of its secret is malformed")
	case tx.State.authority == nil:
		tx.Err = entry.Errorf(entry.CodeRefused, "cannot create an invitation, because the witness cluster has no built-in CA. "+
			"Give the new witness a certificate from your own CA, start it with `join: true`, and run `witnessctl witness add`")
	case tx.State.Invitation(c.Hash) != nil:
		tx.Err = entry.Errorf(entry.CodeConflict, "this invitation already exists")
	case tx.State.invites.Len() >= maxInvites:
		tx.Err = entry.Errorf(entry.CodeExhausted, "the limit of %d invitations is reached. "+
			"Try again later, because each invitation is deleted only one day after it expires", maxInvites)
	default:
		tx.State.invites = tx.State.invites.Set(c.Hash, &Invitation{Invite: c, CreatedAt: tx.State.Now})
		tx.Emit(entry.Event{
			Kind: "invited", Severity: entry.SeverityWarn,
			Message: message.New("witness.invited", "witness", c.Name, "ttl_seconds", c.TTL, "by", c.By),
		})
	}
}

// CheckEnrollment says why an invitation is good for nothing now, or returns nil.
func (s *Roster) CheckEnrollment(c Enroll) *entry.Error {
	i := s.Invitation(c.Hash)
	switch {
	case i == nil:
		return entry.Refusedf("join.unknown", "the invitation is unknown or has expired, or the witness that issued it was removed. "+
			"Create a new one with `witnessctl witness invite`")
	case i.Enrollment != nil && (i.Enrollment.KeyFingerprint != c.KeyFingerprint || i.Enrollment.Name != c.Name):
		return entry.Refusedf("join.used", "this invitation was already used by witness %s from %s. "+
			"If you did not add that witness, remove it with `witnessctl witness remove`", i.Enrollment.Name, i.Enrollment.From)
	case s.Now >= i.CreatedAt.Add(i.TTL):
		return entry.Refusedf("join.expired", "this invitation has expired. Create a new one with `witnessctl witness invite`")
	case i.Enrollment == nil && s.Access.Reauthorize(i.Principal, i.Credential, entry.RequiredPermission{Permission: entry.PermissionAccess}) != nil:
		return entry.Refusedf("join.revoked", "this invitation is no longer valid. The user who created it has lost the permission "+
			"to invite witnesses. Create a new invitation with `witnessctl witness invite`")
	case i.Name != "" && i.Name != c.Name:
		return entry.Refusedf("join.name", "this invitation is valid only for witness %s. Join with that name, or create a new invitation", i.Name)
	case i.Enrollment == nil && s.WasWitness(c.Name), s.WitnessRemovalIndex(c.Name) != 0:
		return entry.Refusedf("join.name-taken", "the name %s belongs to a current or former witness. Choose a name that was never used", c.Name)
	case c.Name == "" || len(c.Name) > 63 || c.Peer == "" || len(c.Peer) > 255 || len(c.KeyFingerprint) > 64 || len(c.From) > 100 || strings.ContainsAny(c.Name, "/ "):
		return entry.Errorf(entry.CodeInvalid, "a new witness needs a name and a peer address")
	}
	return nil
}

// WasWitness says whether a name has ever been that of a witness, as far as it is
// known. W1 is w1: whoever checks a certificate makes no difference between them.
func (s *Roster) WasWitness(name string) bool {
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
		if i.Enrollment != nil && strings.EqualFold(i.Enrollment.Name, name) {
			return true
		}
	}
	return slices.ContainsFunc(s.Certificates(), func(c *Certificate) bool { return c.Kind == "witness" && strings.EqualFold(c.Name, name) })
}

func (tx Tx) enrol(c Enroll) {
	if tx.Err = tx.State.CheckEnrollment(c); tx.Err != nil {
		return
	}
	i := *tx.State.Invitation(c.Hash)
	if i.Enrollment != nil {
		return // the answer was lost
	}
	i.Enrollment = &c
	tx.State.invites = tx.State.invites.Set(c.Hash, &i)
	tx.Emit(entry.Event{
		Kind: "enrolled", Severity: entry.SeverityWarn,
		Message: message.New("witness.enrolled", "witness", c.Name, "address", c.Peer, "by", i.By),
	})
}

func (tx Tx) enrolled(c CompleteEnrollment) {
	for hash, i := range tx.State.invites.All() {
		if i.Enrollment != nil && i.Enrollment.Name == c.Name && !i.Done {
			done := *i
			done.Done = true
			tx.State.invites = tx.State.invites.Set(hash, &done)
			tx.Emit(entry.Event{
				Kind:    "joined",
				Message: message.New("witness.joined", "witness", c.Name, "address", i.Enrollment.Peer),
			})
		}
	}
}

func (tx Tx) certificate(c Certificate) {
	if c.Serial == "" || max(len(c.Serial), len(c.KeyFingerprint)) > 64 || c.Kind != "witness" && c.Kind != "principal" && c.Kind != "qdevice" || c.Name == "" || len(c.Name) > 63 || len(c.Issuer)+len(c.By) > entry.MaxKeyText {
		tx.Err = entry.Errorf(entry.CodeInvalid, "the certificate record is invalid. It needs a serial number, a name and a known kind")
		return
	}
	if c.WarningDays == WarningForgotten {
		tx.State.certificates = tx.State.certificates.Delete(c.Serial)
		return
	}
	old, known := tx.State.certificates.Get(c.Serial)
	c.Accounts = tx.Accounts()
	if known {
		c.Accounts = old.Accounts
	}
	if known && *old == c {
		return
	}
	for _, other := range tx.State.Certificates() {
		if other.Serial != c.Serial && (c.Kind == "witness" && other.Kind == c.Kind && other.Name == c.Name || !known && tx.State.certificates.Len() >= maxCertificates && other.WarningDays < 0) {
			tx.State.certificates = tx.State.certificates.Delete(other.Serial)
		}
	}
	if !known && tx.State.certificates.Len() >= maxCertificates {
		tx.Err = entry.Errorf(entry.CodeExhausted, "cannot record another certificate, because the limit of %d valid certificates is reached", maxCertificates)
		return
	}
	tx.State.certificates = tx.State.certificates.Set(c.Serial, &c)
	until := time.Unix(c.NotAfter, 0)
	switch {
	case known && c.WarningDays != 0 && c.WarningDays != old.WarningDays, !known && c.WarningDays != 0:
		tx.Emit(entry.Event{
			Kind: "certificate-expiring", Severity: entry.SeverityWarn,
			Message: message.New("certificate.renewal-due", "expiry", c.ExpiryMessage(), "kind", c.Kind, "name", c.Name),
		})
	case !known && c.By != "":
		tx.Emit(entry.Event{
			Kind: "certificate",
			Message: message.New("certificate.issued",
				"kind", c.Kind, "name", c.Name, "expires_at", until, "by", c.By),
		})
	case !known:
		tx.Emit(entry.Event{
			Kind:    "certificate",
			Message: message.New("certificate.in-use", "kind", c.Kind, "name", c.Name, "expires_at", until),
		})
	}
}

// ExpiryMessage words the warning about the end of a certificate.
func (c *Certificate) ExpiryMessage() message.Message {
	until := time.Unix(c.NotAfter, 0)
	if c.WarningDays < 0 {
		return message.New("certificate.expired", "kind", c.Kind, "name", c.Name, "expires_at", until)
	}
	return message.New("certificate.expiring",
		"kind", c.Kind, "name", c.Name, "expires_at", until, "days", c.WarningDays)
}

// RenewalRemedies says how a certificate is renewed that its user did not renew.
func (c *Certificate) RenewalRemedies() []api.Remedy {
	if c.Kind == "principal" {
		return []api.Remedy{{Text: "issue a new certificate for " + c.Name + ". Run this command on the machine that uses the certificate:", Command: "witnessctl cert issue " + c.Name}}
	}
	if c.Kind == "qdevice" {
		return []api.Remedy{{Text: "issue a new certificate for the nodes of " + c.Name + ", using a copy of corosync.conf from one of them:", Command: "witnessctl cluster adopt --corosync corosync.conf"}}
	}
	return []api.Remedy{{Text: "the witness automatically renews a certificate from the built-in CA. " +
		"If you use your own CA, replace the certificate files and check them:", Host: c.Name, Command: "witnessd doctor"}}
}

// CertificateWarningDays is the warning that is due about a certificate at a wall time, in Unix
// seconds: 30, 14 or 7 days before its end, but not before the last third of its
// life; -1 when it has ended, -2 a month later, 0 when none is due. A certificate that was replaced
// is of no interest.
func (s *Roster) CertificateWarningDays(c *Certificate, now int64) int {
	left := c.NotAfter - now
	if left < -30*24*3600 {
		return WarningForgotten
	}
	if slices.ContainsFunc(s.Certificates(), func(o *Certificate) bool { return o.Kind == c.Kind && o.Name == c.Name && o.NotAfter > c.NotAfter }) {
		return 0
	}
	if left <= 0 {
		return -1
	}
	due := 0
	for _, days := range [...]int{30, 14, 7} {
		if left < min(int64(days)*24*3600, (c.NotAfter-c.NotBefore)/3) {
			due = days
		}
	}
	return due
}
