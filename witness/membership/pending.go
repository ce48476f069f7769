package membership

import "slices"

// PendingWitness is an invitation or a certificate whose holder could join as a witness, but is not
// a member.
type PendingWitness struct {
	Name       string `json:"name,omitempty" doc:"name of the invited witness; absent if the invitation is valid for any name"`
	Credential string `json:"has" enum:"invitation,certificate"`
	By         string `json:"by,omitempty" doc:"operator who issued the invitation or certificate"`
	From       string `json:"from,omitempty" doc:"address from which the invitation was used"`
	ExpiresAt  int64  `json:"until" doc:"expiry time, in Unix milliseconds"`
}

// These are the values of PendingWitness.Credential.
const (
	CredentialInvitation  = "invitation"
	CredentialCertificate = "certificate"
)

// PendingWitnesses returns the invitations and witness certificates that are valid at the wall time
// now (in Unix milliseconds), and that belong to neither a member nor a removed witness.
//
// A certificate outlives its invitation: the peer port accepts it until it expires or its name is
// removed. A used invitation is therefore merged into the entry of its certificate, if there is
// one.
func (s *Roster) PendingWitnesses(members []string, now int64) []PendingWitness {
	var out []PendingWitness
	add := func(pending PendingWitness) {
		isMember := slices.Contains(members, pending.Name)
		isRemoved := s.WitnessRemovalIndex(pending.Name) != 0
		if now < pending.ExpiresAt && !isMember && !isRemoved {
			out = append(out, pending)
		}
	}
	for _, c := range s.Certificates() {
		if c.Kind == "witness" {
			add(PendingWitness{Name: c.Name, Credential: CredentialCertificate, By: c.By, ExpiresAt: c.NotAfter * 1000})
		}
	}
	for _, invitation := range s.invites.All() {
		// The lifetime of an invitation is measured in cluster time. s.Now and s.Wall are the same
		// moment in cluster time and in wall time, which allows the conversion.
		expiresAt := s.Wall + invitation.CreatedAt.Add(invitation.TTL).Sub(s.Now).Milliseconds()
		pending := PendingWitness{
			Name:       invitation.Name,
			Credential: CredentialInvitation,
			By:         invitation.By,
			ExpiresAt:  expiresAt,
		}
		if invitation.Enrollment != nil {
			pending.Name = invitation.Enrollment.Name
			pending.From = invitation.Enrollment.From
			isItsCertificate := func(other PendingWitness) bool {
				return other.Name == pending.Name && other.Credential == CredentialCertificate
			}
			if at := slices.IndexFunc(out, isItsCertificate); at >= 0 {
				out[at].From = pending.From
				continue
			}
		}
		add(pending)
	}
	return out
}
