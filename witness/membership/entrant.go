package membership

import "slices"

// PendingWitness is somebody who could come in as a witness, and is no member.
type PendingWitness struct {
	Name       string `json:"name,omitempty" doc:"name of the invited witness; absent if the invitation is valid for any name"`
	Credential string `json:"has" enum:"invitation,certificate"`
	By         string `json:"by,omitempty" doc:"operator who issued the invitation or certificate"`
	From       string `json:"from,omitempty" doc:"address from which the invitation was used"`
	ExpiresAt  int64  `json:"until" doc:"expiry time, in Unix milliseconds"`
}

// What an entrant has.
const (
	CredentialInvitation  = "invitation"
	CredentialCertificate = "certificate"
)

// PendingWitnesses returns who could come in beside the members, at a wall time in Unix milliseconds.
// A certificate outlives its invitation: the port between witnesses takes it until it ends,
// or its name is removed.
func (s *Roster) PendingWitnesses(members []string, now int64) []PendingWitness {
	var out []PendingWitness
	add := func(e PendingWitness) {
		if now < e.ExpiresAt && !slices.Contains(members, e.Name) && s.WitnessRemovalIndex(e.Name) == 0 {
			out = append(out, e)
		}
	}
	for _, c := range s.Certificates() {
		if c.Kind == "witness" {
			add(PendingWitness{Name: c.Name, Credential: CredentialCertificate, By: c.By, ExpiresAt: c.NotAfter * 1000})
		}
	}
	for _, i := range s.invites.All() {
		e := PendingWitness{Name: i.Name, Credential: CredentialInvitation, By: i.By, ExpiresAt: s.Wall + i.CreatedAt.Add(i.TTL).Sub(s.Now).Milliseconds()}
		if i.Enrollment != nil {
			e.Name, e.From = i.Enrollment.Name, i.Enrollment.From
			if at := slices.IndexFunc(out, func(o PendingWitness) bool { return o.Name == e.Name && o.Credential == CredentialCertificate }); at >= 0 {
				out[at].From = e.From
				continue
			}
		}
		add(e)
	}
	return out
}
