package witness

import (
	"encoding/json"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"quorate/witness/kv"
)

// Undeclared is a Patroni cluster that keeps its keys here and stands in no
// configuration. The witnesses are a plain etcd for it: no DNS names, nobody is
// powered off, and nothing but Patroni keeps two primaries apart.
type Undeclared struct {
	Namespace, Scope string // Patroni's
	Leader           string // the member that holds the leader key
	API              string // URL of its REST API, if it says one
}

// maxUndeclared bounds how many are looked for: the keys may be anybody's.
const maxUndeclared = 100

// Undeclared returns the undeclared clusters that have a leader, in the order of
// their keys, up to a hundred.
func (s *State) Undeclared() []Undeclared {
	var out []Undeclared
	for from, hops := "/", 0; hops < 10*maxUndeclared && len(out) < maxUndeclared; hops++ {
		res, err := s.KV.Range(kv.RangeRequest{Key: []byte(from), RangeEnd: []byte("0"), Limit: 1, KeysOnly: true}) // "0" follows "/"
		if err != nil || len(res.KVs) == 0 {
			break
		}
		key := string(res.KVs[0].Key)
		parts := strings.SplitN(key, "/", 4)
		if len(parts) < 4 {
			from = key + "\x00"
			continue
		}
		prefix := "/" + parts[1] + "/" + parts[2] + "/"
		leader := s.KV.Get(prefix + "leader")
		if leader != nil && len(leader.Value) > 0 && s.unbound(prefix) {
			u := undeclared(parts, leader)
			u.API = patroniAPI(s.KV.Get(prefix + "members/" + string(leader.Value)))
			out = append(out, u)
		}
		from = kv.PrefixEnd(prefix)
	}
	return out
}

var plainHost = regexp.MustCompile(`^[A-Za-z0-9.:\[\]-]+$`)

// patroniAPI reads the URL that a member tells of itself, without its path: "" unless it
// is one that can stand in a command as it is.
func patroniAPI(member *kv.KeyValue) string {
	if member == nil {
		return ""
	}
	var m struct {
		URL string `json:"api_url"`
	}
	if json.Unmarshal(member.Value, &m) != nil {
		return ""
	}
	u, err := url.Parse(m.URL)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Host == "" || len(u.Host) > 255 || !plainHost.MatchString(u.Host) {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// Do is what ends it.
func (u Undeclared) Do() []Remedy {
	return []Remedy{{Text: "declare it; any member of it says the rest:", Run: "witnessctl cluster adopt " + orName(u.API, "http://HOST:8008")}}
}

// undeclared reads a leader key and the parts of its name. Nobody has checked how
// long they are.
func undeclared(parts []string, leader *kv.KeyValue) Undeclared {
	return Undeclared{Namespace: short(parts[1]), Scope: short(parts[2]), Leader: short(string(leader.Value))}
}

// unbound says whether no declared cluster has keys below prefix.
func (s *State) unbound(prefix string) bool {
	name, _ := s.bound(prefix + "leader")
	return name == ""
}

// keeps says whether the keys of the cluster are those below prefix.
func (u Undeclared) keeps(prefix string) bool { return prefix == "/"+u.Namespace+"/"+u.Scope+"/" }

// String says what is wrong, and what to do about it.
func (u Undeclared) String() string {
	return fmt.Sprintf("%s leads the Patroni cluster %s, which is not declared (keys /%s/%s/): nobody is powered off before somebody else takes over, and no name leads to it; `witnessctl cluster adopt` declares it",
		u.Leader, u.Scope, u.Namespace, u.Scope)
}

// strangerLeads records that somebody took the leader key of a cluster that is
// not declared. Renewals do not write it, so that is one event for each leader.
func (a *applier) strangerLeads(ev *kv.Event) {
	parts := strings.Split(string(ev.KV.Key), "/")
	if a.s.Level < chainLevel || ev.Type != kv.Put || len(ev.KV.Value) == 0 || ev.KV.Lease == 0 ||
		len(parts) != 4 || parts[0] != "" || parts[3] != "leader" || ev.Prev != nil && string(ev.Prev.Value) == string(ev.KV.Value) {
		return
	}
	a.event(Event{Kind: "undeclared", Level: LevelWarn, Text: undeclared(parts, ev.KV).String()})
}

// bootstraps notes that a member makes a new database: Patroni writes an empty
// initialize key then, and with a database that exists it writes the identifier of
// that. A new one has no primary elsewhere, and its members come one by one. If it
// comes to nothing Patroni deletes the key, and all is as it was before.
func (a *applier) bootstraps(name string, begins bool) {
	c := a.s.Cluster(name)
	if c == nil || a.s.Level < chainLevel || c.Unheld != begins || !begins && (c.Holder != "" || c.HolderSince != 0) {
		return
	}
	c = a.copyOf(name)
	c.Unheld = !begins
	a.put(c, true)
}

// mayArrive keeps a replica from leading a cluster that is new here, as long as
// its primary may still run with the store that it comes from. Whoever moves a
// cluster points its members here one after the other, and a replica that came
// first would find no leader. So every other member has to say itself that it is
// no primary, or its host has to be off. Whoever has not said what it is counts as a
// replica: Patroni goes on when that one write fails.
func (s *State) mayArrive(c *Cluster, member string) *Error {
	if m := c.MemberNamed(member); !c.Unheld || m != nil && m.leads() {
		return nil
	}
	for _, other := range c.Spec.Members {
		m := c.MemberNamed(other.Name)
		if other.Name != member && !s.Host(other.Host).Fenced && (m == nil || m.leads()) {
			return refusedf("grant.arriving", "%[1]s may still run as the primary of %[2]s with another store, and %[3]s is a replica: point the Patroni of %[1]s at the witnesses too, or have it off (`witnessctl fence off %[4]s`, or `fence confirm-off %[4]s` if you know that it is)", other.Name, c.Name, member, other.Host)
		}
	}
	return nil
}
