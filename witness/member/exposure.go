package member

import "slices"

// Every witness can read the key of the certificate authority, and a removed witness keeps that
// key. From the removal on, the authority is exposed: the witnesses accept only those of its
// certificates that are recorded in the state. A removed witness cannot add records.

// maxAuthorities bounds the earlier authorities that are remembered.
const maxAuthorities = 8

// ExposedAuthorities returns the authorities whose key a removed witness has, in PEM. The slice
// must not be modified.
func (s *Roster) ExposedAuthorities() []string {
	if s.authority == nil {
		return nil
	}
	return s.authority.Exposed
}

// RemovedNames returns the names of the removed witnesses in order.
func (s *Roster) RemovedNames() (names []string) {
	for name := range s.removed.All() {
		names = append(names, name)
	}
	return names
}

// IsRecorded reports whether the witnesses have issued such a certificate. A witness renews its own
// certificate before it reports it, so a witness is recognized by its name and key alone.
func (s *Roster) IsRecorded(serial, kind, name, key string, until int64) bool {
	matches := func(c *Certificate) bool { return c.Kind == kind && c.Name == name && c.Key == key }
	if c, known := s.certificates.Get(serial); known && matches(c) && c.Until == until {
		return true
	}
	return kind == "witness" && slices.ContainsFunc(s.Certificates(), matches)
}

// revokeAccess ends what a removed witness could still do with the secrets that it has seen.
func (tx Tx) revokeAccess(name string) {
	for hash, i := range tx.State.invites.All() {
		if i.Witness == name && i.Used == nil {
			tx.State.invites = tx.State.invites.Delete(hash)
		}
	}
	if tx.State.authority == nil {
		return
	}
	exposed := *tx.State.authority
	exposed.Exposed = append(slices.Clone(exposed.Former), exposed.Cert)
	tx.State.authority = &exposed
}

// inheritHistory carries the earlier authorities over from the previous record, which may be nil.
func (a *Authority) inheritHistory(previous *Authority) {
	a.Former, a.Exposed = nil, nil
	if previous == nil {
		return
	}
	a.Former, a.Exposed = previous.Former, previous.Exposed
	if previous.Cert != a.Cert {
		a.Former = append(slices.Clone(a.Former[max(0, len(a.Former)+1-maxAuthorities):]), previous.Cert)
	}
}
