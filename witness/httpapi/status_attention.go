package httpapi

import (
	"fmt"
	"slices"
	"strings"

	"quorate/witness"
	"quorate/witness/cluster"
	"quorate/witness/connlimit"
	"quorate/witness/health"
	"quorate/witness/host"
)

// Attention is something that a person should know of, and what ends it.
type Attention struct {
	Cluster string          `json:"cluster,omitempty"`
	Host    string          `json:"host,omitempty"`
	Witness string          `json:"witness,omitempty"`
	DNS     string          `json:"dns,omitempty" doc:"a name that follows a pool, or stands in a zone of others"`
	Grave   bool            `json:"grave,omitempty" doc:"a service is down, or would be down after the next failure"`
	Text    string          `json:"text"`
	Do      []health.Remedy `json:"do,omitempty" doc:"what ends it, step by step; nothing if it goes on by itself"`
}

// maxAttention bounds the list in the status; the cluster list has them all.
const maxAttention = 100

// attention lists what needs a person, the grave ones first.
func (a *API) attention(s *witness.State, n NodeInfo, healths map[string]health.Health, sees func(cluster, host string) bool) []Attention {
	out := []Attention{}
	told := map[string]bool{} // hosts whose broken fencing is the reason of a word
	for name, c := range s.Clusters() {
		if !sees(name, "") || len(out) >= maxAttention {
			continue
		}
		h := healths[name]
		told[c.HolderHost] = told[c.HolderHost] || h.Cause == health.CauseNoPath || h.Cause == health.CauseWrongDevice
		if !h.Word.OK() {
			out = append(out, Attention{Cluster: name, Host: c.HolderHost, Grave: true, Text: fmt.Sprintf("%s: %s", h.Word, h.Why), Do: h.Do})
		} else if way := witness.WayOut(a.view(s), name); len(way.Missing) > 0 {
			out = append(out, Attention{Cluster: name, Text: strings.Join(way.Missing, ", "), Do: way.Do})
		}
	}
	for id, r := range s.Requests() {
		if r.Status == cluster.StatusApproval && len(out) < maxAttention && sees(r.Cluster, r.Host) {
			out = append(out, Attention{
				Cluster: a.clusterOn(r.Host), Host: r.Host, Text: fmt.Sprintf("request %d of %s, %s of %s, waits for a second person: %s", id, r.By, r.Kind, r.Host, r.Reason),
				Do: health.SecondPerson(id),
			})
		}
	}
	for _, host := range s.Unfenceable() {
		if len(out) < maxAttention && sees("", host) && !told[host] && len(s.Misled(host)) == 0 {
			out = append(out, Attention{
				Cluster: a.clusterOn(host), Host: host, Grave: true, Text: host + " could not be powered off now by any witness that has looked: " + pathFaults(s, host),
				Do: []health.Remedy{{Text: "mend that, and look again:", Run: "witnessctl fence test " + host}},
			})
		}
	}
	out = append(out, executionAttention(s, sees, maxAttention-len(out))...)
	out = append(out, trustAttention(s, sees, told, maxAttention-len(out))...)
	for name := range s.Clusters() {
		if hosts, cost, do := s.Unproven(name); len(hosts) > 0 && len(out) < maxAttention && sees(name, "") {
			out = append(out, Attention{Cluster: name, Text: fmt.Sprintf("no fence device of %s was seen to go off together with its host yet: %s", strings.Join(hosts, ", "), cost), Do: do})
		}
	}
	out = append(out, roomAttention(s, sees, maxAttention-len(out))...)
	out = append(out, drillAttention(s, sees, maxAttention-len(out))...)
	out = append(out, memberAttention(s, n, a.view(s).Witnesses())...)
	if sees("", "") {
		out = append(out, a.backupAttention(n)...)
	}
	if a.opts.Access != nil && s.Index > 0 && !s.HasPrincipals() {
		out = append(out, Attention{Text: "nobody is declared: whoever reaches a port in clear may do everything", Do: []health.Remedy{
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
		name := s.Config.Hosts[i].Name
		wrong := s.Misled(name)
		if len(wrong) == 0 || told[name] || len(out) >= room || !sees("", name) {
			continue
		}
		cluster, _, _ := s.MemberOn(name)
		out = append(out, Attention{
			Cluster: cluster, Host: name, Grave: len(s.Fencers(name)) == 0,
			Text: fmt.Sprintf("%s says off of %s, which is alive: %s", wrong[0].Device, name, wrong[0].Wrong), Do: host.RightDevice(name, wrong...),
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

// nearlyFull is from where on the status warns.
const nearlyFull = 0.75

// RoomAttention names what is nearly full at one witness.
func RoomAttention(node string, uses []connlimit.Use) (out []Attention) {
	for _, u := range uses {
		if u.Ratio() < nearlyFull {
			continue
		}
		amount := fmt.Sprintf("%d of %d", u.Used, u.Limit)
		if u.What == "memory" || u.What == "keys" {
			amount = fmt.Sprintf("%.1f of %d MiB", float64(u.Used)/(1<<20), u.Limit>>20)
		}
		at := Attention{Witness: node, Text: fmt.Sprintf("%s at its %s port: %s", u.What, u.Port, amount)}
		switch {
		case u.Owner != "":
			at.Text += " are taken by " + u.Owner + "; beyond that it is refused, and others notice nothing"
			at.Do = []health.Remedy{{Text: "stop the program that runs wild; this shows of which cluster it is:", Run: "witnessctl access list"}}
			if u.What == "leases" {
				at.Do = append(at.Do, health.Remedy{Text: "they last for their TTL; `etcdctl lease revoke ID` ends one, but never end one with keys (`lease timetolive --keys ID`). As " + u.Owner + ", this lists them:", Run: "etcdctl lease list"})
			}
		case u.What == "load":
			at.Text = "overloaded: it refuses some of what members report at each turn, so their positions may be old; renewals and failovers go first"
			at.Do = []health.Remedy{{Text: "give the witnesses more processors or faster disks, or the clusters a longer loop_wait; this looks for a cause:", Run: "witnessctl doctor"}}
		case u.What == "unauthenticated":
			at.Text += " places are taken by connections that do not say who they are; declared hosts and known clients have their own"
			at.Do = []health.Remedy{{Text: "keep them out by a firewall; this shows their addresses:", On: node, Run: "ss -tn"}}
		case u.What == "keys":
			at.Text += " are taken; beyond that, only declared clusters can write"
			at.Do = []health.Remedy{{Text: "delete what nobody needs, and compact; this lists all keys:", Run: "etcdctl get --keys-only --prefix ''"}}
		case u.What == "connections" && u.Port == "etcd":
			at.Text += " are taken by all clients together; those of a witness that fails would come on top"
			at.Do = []health.Remedy{{Text: "give it more memory and open files, or raise etcd.connections in its witnessd.yaml; then:", On: node, Run: "systemctl restart witnessd"}}
		default:
			at.Text += " are taken by all clients together"
			at.Do = []health.Remedy{{Text: "give each cluster a principal, and with it a budget of its own (docs/neighbours.md); these have one:", Run: "witnessctl access list"}}
		}
		out = append(out, at)
	}
	return out
}

// roomAttention names the clusters that have used three quarters of their room for keys.
func roomAttention(s *witness.State, sees func(cluster, host string) bool, most int) []Attention {
	var out []Attention
	for name, c := range s.Clusters() {
		key, used := s.RoomUsed(c)
		if used < nearlyFull || len(out) >= most || !sees(name, "") {
			continue
		}
		what, do := "keys that Patroni does not need have", health.Remedy{Text: "stop what writes them, and delete them one by one, never the prefix: Patroni's own lie there too. With Patroni's endpoints and certificate:", Run: "etcdctl get --keys-only --prefix " + c.Spec.Prefix()}
		if key != "" {
			what, do = "the key "+key+" has", health.Remedy{Text: "make it shorter, a history by Patroni's max_timelines_history; this shows it:", Run: "etcdctl get " + key}
		}
		out = append(out, Attention{Cluster: name, Text: fmt.Sprintf("%s used %.0f %% of %d KiB; beyond that, puts there are refused", what, 100*used, cluster.ClusterRoom>>10), Do: []health.Remedy{do}})
	}
	return out
}
