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

// These types record who may become a witness, and which certificates exist. The key of the
// certificate authority (CA) is sealed, which means encrypted like the secrets of devices. This
// package only stores the texts. The cryptography is in internal/pki.

type (
	// CA is the certificate authority of the witnesses, and the command that stores it. A command
	// with the same certificate only updates the sealed keys. A command with another certificate
	// replaces the CA only if Replace is set.
	CA struct {
		Cert string `json:"cert"` // Cert is the certificate in PEM.
		Key  string `json:"key"`  // Key is the sealed private key in PEM.
		// GossipKey is the sealed key for the gossip between witnesses.
		GossipKey string `json:"gossip,omitempty"`
		Replace   bool   `json:"replace,omitempty"`
		By        string `json:"by,omitempty"`

		// The state machine maintains the following lists of certificates in PEM.
		FormerCerts []string `json:"former,omitempty"` // FormerCerts are the CAs that this one has replaced.
		// ExposedCerts are the CAs whose key a removed witness has.
		ExposedCerts []string `json:"exposed,omitempty"`
	}
	// Invite is the command that creates a single-use invitation for a new witness.
	Invite struct {
		Hash string `json:"hash"` // Hash is the hash of the invitation's secret, in hexadecimal.
		// Name is the name of the invited witness. If it is empty, any name may be used.
		Name string        `json:"name,omitempty"`
		TTL  time.Duration `json:"ttl"` // TTL is the lifetime, measured in cluster time.
		By   string        `json:"by"`
		// Witness is the witness that generated the secret. Its removal revokes the invitation.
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
	// Enroll is the command that uses an invitation. The leader then adds the witness as soon as it
	// responds at its peer address. The command may be repeated with the same key.
	Enroll struct {
		Hash           string `json:"hash"`
		Name           string `json:"name"`
		Peer           string `json:"peer"` // Peer is the peer address as host:port.
		KeyFingerprint string `json:"key"`  // KeyFingerprint identifies the public key of the witness.
		From           string `json:"from"` // From is the source address of the request.
	}
	// CompleteEnrollment is the command that records that the leader has added an enrolled witness.
	CompleteEnrollment struct {
		Name string `json:"name"`
	}
	// Certificate is the record of a certificate that was issued or that a witness uses, and the
	// command that stores the record. Records are identified by serial number. For each witness,
	// only the latest record is kept.
	Certificate struct {
		Serial         string `json:"serial"`
		Kind           string `json:"kind"` // Kind is "witness", "principal" or "qdevice".
		Name           string `json:"name"`
		NotBefore      int64  `json:"from"` // NotBefore and NotAfter are in Unix seconds.
		NotAfter       int64  `json:"until"`
		KeyFingerprint string `json:"key,omitempty"` // KeyFingerprint is the SHA-256 hash of the public key.
		Issuer         string `json:"issuer,omitempty"`
		By             string `json:"by,omitempty"` // By is the user who requested the certificate.
		// WarningDays is the last expiry warning. A positive value means that fewer than that many
		// days were left. 0 means no warning, -1 means that the certificate has expired, and
		// WarningForgotten means that it expired so long ago that the record is deleted.
		WarningDays int `json:"left,omitempty"`
		// Accounts could have requested the certificate, and so may have its private key.
		Accounts entry.Accounts `json:"accounts,omitempty"`
	}
)

// CommandName returns the name of the command in the Raft log.
func (CA) CommandName() string { return "authority" }

// CommandName returns the name of the command in the Raft log.
func (Invite) CommandName() string { return "invite" }

// CommandName returns the name of the command in the Raft log.
func (Enroll) CommandName() string { return "enrol" }

// CommandName returns the name of the command in the Raft log.
func (CompleteEnrollment) CommandName() string { return "enrolled" }

// CommandName returns the name of the command in the Raft log.
func (Certificate) CommandName() string { return "certificate" }

// Requester returns the author and a description of the command, for the audit log.
func (c Invite) Requester() (by string, what message.Message) {
	return c.By, message.New("command.invite")
}

// Requester returns the name and the source address of the joining witness, and a description of
// the command, for the audit log.
func (c Enroll) Requester() (by string, what message.Message) {
	return c.Name + " at " + c.From, message.New("command.enroll")
}

// Requester returns the author and a description of the command, for the audit log.
func (c Certificate) Requester() (by string, what message.Message) {
	return c.By, message.New("command.certificate", "name", c.Name)
}

var (
	_ entry.Attributable = Certificate{}
	_ entry.Attributable = Invite{}
	_ entry.Attributable = Enroll{}
)

// Invitation is a stored invitation and its progress. Enrollment is nil until the invitation is
// used.
type Invitation struct {
	Invite
	CreatedAt  entry.Time `json:"made"`
	Enrollment *Enroll    `json:"used,omitempty"`
	Done       bool       `json:"done,omitempty"` // Done means that the witness has become a member.
}

// WarningForgotten is the value of Certificate.WarningDays that deletes the certificate's record.
const WarningForgotten = -2

const (
	maxInvites      = 100
	maxCertificates = 1000
	maxInviteTTL    = 30 * 24 * time.Hour
	// enrollmentWindow is how long after the expiry of an invitation the leader still waits for the
	// witness that has used it.
	enrollmentWindow = 24 * time.Hour
)

// CA returns the built-in certificate authority of the witnesses, or nil if they have none.
func (s *Roster) CA() *CA { return s.authority }

// Invitation returns the invitation with this hash, or nil.
func (s *Roster) Invitation(hash string) *Invitation { i, _ := s.invites.Get(hash); return i }

// PendingEnrollments returns the enrollments of the witnesses that have used an invitation and are
// not members yet. It omits removed witnesses, and enrollments whose window has passed. These are
// the witnesses that the certificate manager still tries to add to the witness cluster.
func (s *Roster) PendingEnrollments() []Enroll {
	var out []Enroll
	for _, invitation := range s.invites.All() {
		if invitation.Enrollment == nil || invitation.Done {
			continue
		}
		windowEnd := invitation.CreatedAt.Add(invitation.TTL).Add(enrollmentWindow)
		if s.Now < windowEnd && s.WitnessRemovalIndex(invitation.Enrollment.Name) == 0 {
			out = append(out, *invitation.Enrollment)
		}
	}
	return out
}

// Certificates returns all certificate records, ordered by serial number.
func (s *Roster) Certificates() []*Certificate { return textutil.CollectValues(s.certificates.All()) }

// CertificateAccounts returns the identity provider accounts that could have requested a
// certificate, and so may have its private key. The result is empty for an unknown serial number.
func (s *Roster) CertificateAccounts(serial string) entry.Accounts {
	if c, known := s.certificates.Get(serial); known {
		return c.Accounts
	}
	return ""
}

// applyCA stores the certificate authority. It rejects keys that are not sealed, so that the state
// never holds them in plaintext. It rejects another certificate unless c.Replace is set, so that
// the CA is not replaced by accident.
func (tx Tx) applyCA(c CA) {
	old := tx.State.authority
	isValidSize := c.Cert != "" && len(c.Cert)+len(c.Key)+len(c.GossipKey) <= 20*entry.MaxKeyText
	isKeySealed := entry.SealedVersion(c.Key) != 0
	hasPlaintextGossipKey := c.GossipKey != "" && entry.SealedVersion(c.GossipKey) == 0
	switch {
	case !isValidSize:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot store the certificate authority (CA) of the witnesses. "+
				"The CA certificate is missing, or the certificate and keys exceed %d bytes", 20*entry.MaxKeyText)
		return
	case !isKeySealed || hasPlaintextGossipKey:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot store the certificate authority (CA) of the witnesses. "+
				"A key was not encrypted for storage. This is an internal error, so report it as a bug")
		return
	case old != nil && old.Cert != c.Cert && !c.Replace:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"cannot store this certificate authority (CA), because the witnesses already use a different CA")
		return
	case old == nil || old.Cert != c.Cert:
		tx.Emit(entry.Event{
			Kind: "ca-created", Severity: entry.SeverityWarn,
			Message: message.New("witness.ca-created", "by", c.By),
		})
	}
	c.Replace = false
	c.inheritHistory(old)
	tx.State.authority = &c
	// The key is in no event, so it is added to the state digest explicitly.
	tx.DigestExtra = []byte(c.Key)
	// An old data key, which encrypts secrets, is dropped if nothing uses it anymore.
	tx.Hooks.SecretsResealed()
}

// applyInvite validates and stores a new invitation. It first deletes the invitations whose
// enrollment window has passed, so that they do not count toward maxInvites.
func (tx Tx) applyInvite(c Invite) {
	for hash, i := range tx.State.invites.All() {
		if tx.State.Now >= i.CreatedAt.Add(i.TTL).Add(enrollmentWindow) {
			tx.State.invites = tx.State.invites.Delete(hash)
		}
	}
	switch {
	case c.TTL <= 0 || c.TTL > maxInviteTTL:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"the invitation is invalid. Its lifetime must be positive and at most %s", maxInviteTTL)
	case max(len(c.Name), len(c.Witness)) > 63:
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"the invitation is invalid. A witness name must have at most 63 characters")
	case len(c.By) > textutil.MaxNameBytes:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot create the invitation, because your user name is too long")
	case len(c.Hash) != 64:
		tx.Err = entry.Errorf(entry.CodeInvalid, "internal error: the generated invitation is invalid. "+
			"Please report this bug")
	case tx.State.authority == nil:
		tx.Err = entry.Errorf(entry.CodeRefused,
			"cannot create an invitation, because the witness cluster has no built-in CA. "+
				"Give the new witness a certificate from your own CA, start it with `join: true`, "+
				"and run `witnessctl witness add`")
	case tx.State.Invitation(c.Hash) != nil:
		tx.Err = entry.Errorf(entry.CodeConflict, "an invitation with the same token already exists. "+
			"Repeat the command to get a new token")
	case tx.State.invites.Len() >= maxInvites:
		tx.Err = entry.Errorf(entry.CodeExhausted, "the limit of %d invitations is reached. "+
			"An invitation counts toward the limit until one day after it expires. Try again later", maxInvites)
	default:
		tx.State.invites = tx.State.invites.Set(c.Hash, &Invitation{Invite: c, CreatedAt: tx.State.Now})
		tx.Emit(entry.Event{
			Kind: "invited", Severity: entry.SeverityWarn,
			Message: message.New("witness.invited", "witness", c.Name, "ttl_seconds", c.TTL, "by", c.By),
		})
	}
}

// CheckEnrollment returns an error if the enrollment c may not use its invitation now.
//
// An invitation admits only one witness. It can be used again only with the same name and key, so
// that a witness can retry after a lost response. On the first use, the inviter must still have the
// permission to invite, and the name must never have belonged to a witness.
func (s *Roster) CheckEnrollment(c Enroll) *entry.Error {
	invitation := s.Invitation(c.Hash)
	switch {
	case invitation == nil:
		return entry.Refusedf("join.unknown",
			"the invitation is unknown or has expired, or the witness that issued it was removed. "+
				"Create a new one with `witnessctl witness invite`")
	case invitation.Enrollment != nil && !invitation.Enrollment.isSameWitness(c):
		return entry.Refusedf("join.used", "this invitation was already used by witness %s from %s. "+
			"If you did not add that witness, remove it with `witnessctl witness remove`",
			invitation.Enrollment.Name, invitation.Enrollment.From)
	case s.Now >= invitation.CreatedAt.Add(invitation.TTL):
		return entry.Refusedf("join.expired",
			"this invitation has expired. Create a new one with `witnessctl witness invite`")
	case invitation.Enrollment == nil && !s.isInviterAuthorized(invitation):
		return entry.Refusedf("join.revoked",
			"this invitation is no longer valid. The user who created it has lost the permission "+
				"to invite witnesses. Create a new invitation with `witnessctl witness invite`")
	case invitation.Name != "" && invitation.Name != c.Name:
		return entry.Refusedf("join.name",
			"this invitation is valid only for witness %s. Join with that name, or create a new invitation",
			invitation.Name)
	case invitation.Enrollment == nil && s.WasWitness(c.Name), s.WitnessRemovalIndex(c.Name) != 0:
		return entry.Refusedf("join.name-taken",
			"the name %s belongs to a current or former witness. Choose a name that was never used", c.Name)
	case !c.isWellFormed():
		return entry.Errorf(entry.CodeInvalid, "a new witness needs a name and a peer address")
	}
	return nil
}

// isInviterAuthorized reports whether the creator of an invitation still has the permission to
// invite witnesses.
func (s *Roster) isInviterAuthorized(invitation *Invitation) bool {
	required := entry.RequiredPermission{Permission: entry.PermissionAccess}
	return s.Access.Reauthorize(invitation.Principal, invitation.Credential, required) == nil
}

// isSameWitness reports whether two enrollments have the same key and the same name.
func (c Enroll) isSameWitness(other Enroll) bool {
	return c.KeyFingerprint == other.KeyFingerprint && c.Name == other.Name
}

// isWellFormed reports whether the enrollment has a valid name and a peer address, and whether its
// fields are within their size limits.
func (c Enroll) isWellFormed() bool {
	isValidName := c.Name != "" && len(c.Name) <= 63 && !strings.ContainsAny(c.Name, "/ ")
	isValidPeer := c.Peer != "" && len(c.Peer) <= 255
	areDetailsBounded := len(c.KeyFingerprint) <= 64 && len(c.From) <= 100
	return isValidName && isValidPeer && areDetailsBounded
}

// WasWitness reports whether the state knows name as that of a current, former or enrolled witness.
// It ignores case, because certificate verification does not distinguish W1 from w1.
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
	return slices.ContainsFunc(s.Certificates(), func(c *Certificate) bool {
		return c.Kind == "witness" && strings.EqualFold(c.Name, name)
	})
}

// applyEnroll marks an invitation as used by the witness in c, if CheckEnrollment allows it.
func (tx Tx) applyEnroll(c Enroll) {
	if tx.Err = tx.State.CheckEnrollment(c); tx.Err != nil {
		return
	}
	invitation := *tx.State.Invitation(c.Hash)
	if invitation.Enrollment != nil {
		return // The witness is retrying because the response was lost.
	}
	invitation.Enrollment = &c
	tx.State.invites = tx.State.invites.Set(c.Hash, &invitation)
	tx.Emit(entry.Event{
		Kind: "enrolled", Severity: entry.SeverityWarn,
		Message: message.New("witness.enrolled", "witness", c.Name, "address", c.Peer, "by", invitation.By),
	})
}

// applyCompleteEnrollment marks the invitation that the named witness has used as done, and emits
// an event. Repeating the command has no effect.
func (tx Tx) applyCompleteEnrollment(c CompleteEnrollment) {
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

// applyCertificate adds or updates the record of a certificate, and emits an event for a new
// certificate or a new expiry warning. If WarningDays is WarningForgotten, it deletes the record
// instead. An update keeps the accounts of the original request.
func (tx Tx) applyCertificate(cert Certificate) {
	if !cert.isWellFormed() {
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot record the certificate, because its serial number, name or type is missing or invalid")
		return
	}
	if cert.WarningDays == WarningForgotten {
		tx.State.certificates = tx.State.certificates.Delete(cert.Serial)
		return
	}
	old, known := tx.State.certificates.Get(cert.Serial)
	// These accounts and users may have the private key.
	cert.Accounts = tx.Hooks.IssuedAccounts()
	if known {
		cert.Accounts = old.Accounts
	}
	if known && *old == cert {
		return
	}
	tx.pruneCertificates(&cert, !known)
	if !known && tx.State.certificates.Len() >= maxCertificates {
		tx.Err = entry.Errorf(entry.CodeExhausted,
			"cannot add another certificate, because the limit of %d valid certificates is reached. "+
				"Expired certificates do not count", maxCertificates)
		return
	}
	tx.State.certificates = tx.State.certificates.Set(cert.Serial, &cert)
	until := time.Unix(cert.NotAfter, 0)
	hasNewWarning := cert.WarningDays != 0 && (!known || cert.WarningDays != old.WarningDays)
	switch {
	case hasNewWarning:
		tx.Emit(entry.Event{
			Kind: "certificate-expiring", Severity: entry.SeverityWarn,
			Message: message.New("certificate.renewal-due", "expiry", cert.ExpiryMessage(), "kind", cert.Kind, "name",
				cert.Name),
		})
	case !known && cert.By != "":
		tx.Emit(entry.Event{
			Kind: "certificate",
			Message: message.New("certificate.issued",
				"kind", cert.Kind, "name", cert.Name, "expires_at", until, "by", cert.By),
		})
	case !known:
		tx.Emit(entry.Event{
			Kind:    "certificate",
			Message: message.New("certificate.in-use", "kind", cert.Kind, "name", cert.Name, "expires_at", until),
		})
	}
}

// isWellFormed reports whether the record has a serial number, a name and a known kind, and whether
// its fields are within their size limits.
func (c *Certificate) isWellFormed() bool {
	isKnownKind := c.Kind == "witness" || c.Kind == "principal" || c.Kind == "qdevice"
	if !isKnownKind || c.Serial == "" || c.Name == "" {
		return false
	}
	areIDsBounded := max(len(c.Serial), len(c.KeyFingerprint)) <= 64 && len(c.Name) <= 63
	return areIDsBounded && len(c.Issuer)+len(c.By) <= entry.MaxKeyText
}

// pruneCertificates deletes records before cert is stored. A witness certificate supersedes the
// other records of the same witness. If cert is new, records of expired certificates are also
// deleted for as long as the limit of maxCertificates is reached.
func (tx Tx) pruneCertificates(cert *Certificate, isNew bool) {
	for _, other := range tx.State.Certificates() {
		if other.Serial == cert.Serial {
			continue
		}
		isSuperseded := cert.Kind == "witness" && other.Kind == cert.Kind && other.Name == cert.Name
		needsSpace := isNew && tx.State.certificates.Len() >= maxCertificates
		isExpired := other.WarningDays < 0
		if isSuperseded || needsSpace && isExpired {
			tx.State.certificates = tx.State.certificates.Delete(other.Serial)
		}
	}
}

// ExpiryMessage returns the warning that the certificate has expired or expires soon, according to
// WarningDays.
func (c *Certificate) ExpiryMessage() message.Message {
	until := time.Unix(c.NotAfter, 0)
	if c.WarningDays < 0 {
		return message.New("certificate.expired", "kind", c.Kind, "name", c.Name, "expires_at", until)
	}
	return message.New("certificate.expiring",
		"kind", c.Kind, "name", c.Name, "expires_at", until, "days", c.WarningDays)
}

// RenewalRemedies returns the steps with which an operator renews this kind of certificate. The
// alert for an expiring certificate shows them as its next steps.
func (c *Certificate) RenewalRemedies() []api.Remedy {
	if c.Kind == "principal" {
		return []api.Remedy{
			{
				Text: "issue a new certificate for " + c.Name + ". Run this command on the machine that uses the " +
					"certificate:",
				Command: "witnessctl cert issue " + c.Name,
			},
		}
	}
	if c.Kind == "qdevice" {
		return []api.Remedy{
			{
				Text: "issue a new certificate for the nodes of cluster " + c.Name +
					". To do so, copy corosync.conf from one of the nodes and run:",
				Command: "witnessctl cluster adopt --corosync corosync.conf",
			},
		}
	}
	return []api.Remedy{{
		Text: "with the built-in CA, the witness renews its certificate automatically. With your own CA, replace the " +
			"certificate files, and then check them:",
		Host:    c.Name,
		Command: "witnessd doctor",
	}}
}

// CertificateWarningDays returns the value that c.WarningDays should have at the wall time now, in
// Unix seconds:
//
//   - 30, 14 or 7 if fewer than that many days are left, but only in the last third of the
//     certificate's lifetime.
//   - -1 if the certificate has expired.
//   - WarningForgotten if it expired more than 30 days ago, even if it was renewed.
//   - 0 if no warning is due, or if a certificate of the same kind and name expires later.
func (s *Roster) CertificateWarningDays(c *Certificate, now int64) int {
	secondsLeft := c.NotAfter - now
	if secondsLeft < -30*24*3600 {
		return WarningForgotten
	}
	isRenewal := func(other *Certificate) bool {
		return other.Kind == c.Kind && other.Name == c.Name && other.NotAfter > c.NotAfter
	}
	if slices.ContainsFunc(s.Certificates(), isRenewal) {
		return 0
	}
	if secondsLeft <= 0 {
		return -1
	}
	due := 0
	for _, days := range [...]int{30, 14, 7} {
		if secondsLeft < min(int64(days)*24*3600, (c.NotAfter-c.NotBefore)/3) {
			due = days
		}
	}
	return due
}
