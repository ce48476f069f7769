package member

import "slices"

// Entrant is somebody who could come in as a witness, and is no member.
type Entrant struct {
	Name  string `json:"name,omitempty" doc:"name of the invited witness; absent if the invitation is valid for any name"`
	Has   string `json:"has" enum:"invitation,certificate"`
	By    string `json:"by,omitempty" doc:"operator who issued the invitation or certificate"`
	From  string `json:"from,omitempty" doc:"address from which the invitation was used"`
	Until int64  `json:"until" doc:"expiry time, in Unix milliseconds"`
}

// What an entrant has.
const (
	HasInvitation  = "invitation"
	HasCertificate = "certificate"
)

// Entrants returns who could come in beside the members, at a wall time in Unix milliseconds.
// A certificate outlives its invitation: the port between witnesses takes it until it ends,
// or its name is removed.
func (s *Roster) Entrants(members []string, now int64) []Entrant {
	var out []Entrant
	add := func(e Entrant) {
		if now < e.Until && !slices.Contains(members, e.Name) && s.WitnessRemovalIndex(e.Name) == 0 {
			out = append(out, e)
		}
	}
	for _, c := range s.Certificates() {
		if c.Kind == "witness" {
			add(Entrant{Name: c.Name, Has: HasCertificate, By: c.By, Until: c.Until * 1000})
		}
	}
	for _, i := range s.invites.All() {
		e := Entrant{Name: i.Name, Has: HasInvitation, By: i.By, Until: s.Wall + i.Made.Add(i.TTL).Sub(s.Now).Milliseconds()}
		if i.Used != nil {
			e.Name, e.From = i.Used.Name, i.Used.From
			if at := slices.IndexFunc(out, func(o Entrant) bool { return o.Name == e.Name && o.Has == HasCertificate }); at >= 0 {
				out[at].From = e.From
				continue
			}
		}
		add(e)
	}
	return out
}
