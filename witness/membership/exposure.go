package membership

import "slices"

// Every witness can read the key of the certificate authority, and a removed witness keeps that
// key. From the removal on, the authority is exposed: the witnesses accept only those of its
// certificates that are recorded in the state. A removed witness cannot add records.

// maxAuthorities limits how many former certificate authorities (CAs) are remembered.
const maxAuthorities = 8

// ExposedCAs returns the PEM certificates of the CAs whose key a removed witness has. The slice
// must not be modified.
func (s *Roster) ExposedCAs() []string {
	if s.authority == nil {
		return nil
	}
	return s.authority.ExposedCerts
}

// RemovedWitnessNames returns the names of the removed witnesses in order.
func (s *Roster) RemovedWitnessNames() (names []string) {
	for name := range s.removed.All() {
		names = append(names, name)
	}
	return names
}

// IsCertificateRecorded reports whether the state has a record of a certificate with these
// properties. key is the key fingerprint, and until is the expiry in Unix seconds. A witness renews
// its own certificate before it reports the renewal, so a witness certificate is recognized by its
// name and key alone.
func (s *Roster) IsCertificateRecorded(serial, kind, name, key string, until int64) bool {
	matches := func(c *Certificate) bool { return c.Kind == kind && c.Name == name && c.KeyFingerprint == key }
	if c, known := s.certificates.Get(serial); known && matches(c) && c.NotAfter == until {
		return true
	}
	return kind == "witness" && slices.ContainsFunc(s.Certificates(), matches)
}

// revokeAccess prevents a removed witness from using the secrets that it has seen. It deletes the
// unused invitations that the witness has generated, and marks the current and all former CAs as
// exposed.
func (tx Tx) revokeAccess(name string) {
	for hash, i := range tx.State.invites.All() {
		if i.Witness == name && i.Enrollment == nil {
			tx.State.invites = tx.State.invites.Delete(hash)
		}
	}
	if tx.State.authority == nil {
		return
	}
	exposed := *tx.State.authority
	exposed.ExposedCerts = append(slices.Clone(exposed.FormerCerts), exposed.Cert)
	tx.State.authority = &exposed
}

// inheritHistory replaces the lists of former and exposed CAs with those of the previous record,
// which may be nil. If a has another certificate, the previous one joins the former CAs, of which
// the newest maxAuthorities are kept.
func (a *CA) inheritHistory(previous *CA) {
	a.FormerCerts = nil
	a.ExposedCerts = nil
	if previous == nil {
		return
	}
	a.FormerCerts = previous.FormerCerts
	a.ExposedCerts = previous.ExposedCerts
	if previous.Cert != a.Cert {
		a.FormerCerts = append(slices.Clone(a.FormerCerts[max(0, len(a.FormerCerts)+1-maxAuthorities):]), previous.Cert)
	}
}
