package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"quorate/witness"
	"quorate/witness/drift"
)

// Attention is something that a person should know of, and what ends it.
type Attention struct {
	Cluster string           `json:"cluster,omitempty"`
	Host    string           `json:"host,omitempty"`
	Witness string           `json:"witness,omitempty"`
	DNS     string           `json:"dns,omitempty" doc:"a name that follows a pool, or stands in a zone of others"`
	Grave   bool             `json:"grave,omitempty" doc:"a service is down, or would be down after the next failure"`
	Text    string           `json:"text"`
	Do      []witness.Remedy `json:"do,omitempty" doc:"what ends it, step by step; nothing if it goes on by itself"`
}

// maxAttention bounds the list in the status; the cluster list has them all.
const maxAttention = 100

// attention lists what needs a person, the grave ones first.
func (a *API) attention(s *witness.State, n NodeInfo, healths map[string]witness.Health, sees func(cluster, host string) bool) []Attention {
	out := []Attention{}
	told := map[string]bool{} // hosts whose broken fencing is the reason of a word
	for name, c := range s.Clusters() {
		if !sees(name, "") || len(out) >= maxAttention {
			continue
		}
		h := healths[name]
		told[c.HolderHost] = told[c.HolderHost] || h.Cause == witness.CauseNoPath || h.Cause == witness.CauseWrongDevice
		if !h.Word.OK() {
			out = append(out, Attention{Cluster: name, Host: c.HolderHost, Grave: true, Text: fmt.Sprintf("%s: %s", h.Word, h.Why), Do: h.Do})
		} else if way := witness.WayOut(a.view(s), name); len(way.Missing) > 0 {
			out = append(out, Attention{Cluster: name, Text: strings.Join(way.Missing, ", "), Do: way.Do})
		}
	}
	for id, r := range s.Requests() {
		if r.Status == witness.StatusApproval && len(out) < maxAttention && sees(r.Cluster, r.Host) {
			out = append(out, Attention{
				Cluster: a.clusterOn(r.Host), Host: r.Host, Text: fmt.Sprintf("request %d of %s, %s of %s, waits for a second person: %s", id, r.By, r.Kind, r.Host, r.Reason),
				Do: witness.SecondPerson(id),
			})
		}
	}
	for _, host := range s.Unfenceable() {
		if len(out) < maxAttention && sees("", host) && !told[host] && len(s.Misled(host)) == 0 {
			out = append(out, Attention{
				Cluster: a.clusterOn(host), Host: host, Grave: true, Text: host + " could not be powered off now by any witness that has looked: " + pathFaults(s, host),
				Do: []witness.Remedy{{Text: "mend that, and look again:", Run: "witnessctl fence test " + host}},
			})
		}
	}
	out = append(out, trustAttention(s, sees, told, maxAttention-len(out))...)
	for name := range s.Clusters() {
		if hosts, cost, do := s.Unproven(name); len(hosts) > 0 && len(out) < maxAttention && sees(name, "") {
			out = append(out, Attention{Cluster: name, Text: fmt.Sprintf("no fence device of %s was seen to go off together with its host yet: %s", strings.Join(hosts, ", "), cost), Do: do})
		}
	}
	out = append(out, roomAttention(s, sees, maxAttention-len(out))...)
	out = append(out, memberAttention(s, n, a.view(s).Witnesses())...)
	if sees("", "") {
		out = append(out, a.backupAttention(n)...)
	}
	if a.opts.Access != nil && s.Index > 0 && !s.HasPrincipals() {
		out = append(out, Attention{Text: "nobody is declared: whoever reaches a port in clear may do everything", Do: []witness.Remedy{
			{Text: "the first admin gets a token, and from then on everybody has to say who they are:", Run: `witnessctl access grant "$USER" admin --reason 'the first one'`},
		}})
	}
	if sees("", "") {
		for _, text := range a.auditWarnings(s) {
			out = append(out, Attention{Text: text})
		}
		for _, u := range s.Undeclared() {
			if len(out) < maxAttention {
				out = append(out, Attention{Cluster: u.Scope, Text: u.String(), Do: u.Do()})
			}
		}
		out = append(out, nameServerAttention(s, n)...)
		out = append(out, dnsAttention(s, maxAttention-len(out))...)
		out = append(out, certificateAttention(s)...)
		out = append(out, a.driftAttention(n)...)
	}
	slices.SortStableFunc(out, func(x, y Attention) int {
		switch {
		case x.Grave == y.Grave:
			return 0
		case x.Grave:
			return -1
		}
		return 1
	})
	return out
}

// trustAttention names the fence devices that are surely not those of their host.
func trustAttention(s *witness.State, sees func(cluster, host string) bool, told map[string]bool, room int) []Attention {
	var out []Attention
	for i := range s.Config.Hosts {
		host := s.Config.Hosts[i].Name
		wrong := s.Misled(host)
		if len(wrong) == 0 || told[host] || len(out) >= room || !sees("", host) {
			continue
		}
		cluster, _, _ := s.MemberOn(host)
		out = append(out, Attention{
			Cluster: cluster, Host: host, Grave: len(s.Fencers(host)) == 0,
			Text: fmt.Sprintf("%s says off of %s, which is alive: %s", wrong[0].Device, host, wrong[0].Wrong), Do: witness.RightDevice(host, wrong...),
		})
	}
	return out
}

// pathFaults says why the fence devices of a host do not work, each reason once.
func pathFaults(s *witness.State, host string) string {
	var out []string
	for _, p := range s.Host(host).Paths {
		if text := p.Device + ": " + p.Detail; !p.Ready && !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	return strings.Join(out, "; ")
}

// driftAttention words what the last look has found for the status. That a witness
// is silent is told of once.
func (a *API) driftAttention(n NodeInfo) []Attention {
	if a.opts.Drift == nil {
		return nil
	}
	away := func(name string) bool {
		return a.b.State().Removed(name) != 0 || slices.ContainsFunc(n.Members, func(m NodeMember) bool { return m.Name == name && !m.Alive })
	}
	var out []Attention
	for _, f := range a.opts.Drift.Found() {
		if f.ID == drift.Silent && slices.ContainsFunc(f.Nodes, away) {
			continue
		}
		out = append(out, Attention{Text: f.Text, Grave: f.Grave, Do: f.Do})
	}
	return out
}
