package cluster

import (
	"encoding/json"
	"net/url"
	"regexp"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/kv"
	"github.com/quorate/quorate/witness/message"
)

// UnconfiguredCluster is a Patroni cluster that keeps its keys here and stands in no
// configuration. The witnesses are a plain etcd for it: no DNS names, nobody is
// powered off, and nothing but Patroni keeps two primaries apart.
type UnconfiguredCluster struct {
	Namespace, Scope string // Patroni's
	Leader           string // the member that holds the leader key
	APIURL           string // URL of its REST API, if it says one
}

// maxUndeclared bounds how many are looked for: the keys may be anybody's.
const maxUndeclared = 100

// UnconfiguredClusters returns the undeclared clusters that have a leader, in the order of
// their keys, up to a hundred.
func (s *Registry) UnconfiguredClusters() []UnconfiguredCluster {
	var out []UnconfiguredCluster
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
			u.APIURL = patroniAPI(s.KV.Get(prefix + "members/" + string(leader.Value)))
			out = append(out, u)
		}
		from = kv.PrefixEnd(prefix)
	}
	return out
}

// plainHost is what can stand in a shell command without quotes. Whoever may write keys chooses the URL.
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

// NextSteps is what ends it.
func (u UnconfiguredCluster) NextSteps() []api.Remedy {
	return []api.Remedy{{
		Text:    "add the cluster to the configuration, using the REST API of any of its members:",
		Command: "witnessctl cluster adopt " + textutil.OrDefault(u.APIURL, "http://HOST:8008"),
	}}
}

// undeclared reads a leader key and the parts of its name. Nobody has checked how
// long they are.
func undeclared(parts []string, leader *kv.KeyValue) UnconfiguredCluster {
	return UnconfiguredCluster{Namespace: textutil.TruncateName(parts[1]), Scope: textutil.TruncateName(parts[2]), Leader: textutil.TruncateName(string(leader.Value))}
}

// unbound says whether no declared cluster has keys below prefix.
func (s *Registry) unbound(prefix string) bool {
	name, _ := s.ClusterOfKey(prefix + "leader")
	return name == ""
}

// keeps says whether the keys of the cluster are those below prefix.
func (u UnconfiguredCluster) keeps(prefix string) bool {
	return prefix == "/"+u.Namespace+"/"+u.Scope+"/"
}

// String says what is wrong, and what to do about it.
func (u UnconfiguredCluster) String() string { return u.message().String() }

func (u UnconfiguredCluster) message() message.Message {
	return message.New("cluster.not-configured",
		"member", u.Leader, "scope", u.Scope, "namespace", u.Namespace)
}

// undeclaredLeads records that somebody took the leader key of a cluster that is
// not declared. Renewals do not write it, so that is one event for each leader.
func (tx Tx) undeclaredLeads(ev *kv.Event) {
	parts := strings.Split(string(ev.KV.Key), "/")
	if ev.Type != kv.Put || len(ev.KV.Value) == 0 || ev.KV.Lease == 0 ||
		len(parts) != 4 || parts[0] != "" || parts[3] != "leader" || ev.Prev != nil && string(ev.Prev.Value) == string(ev.KV.Value) {
		return
	}
	tx.Emit(entry.Event{Kind: "unconfigured-cluster", Severity: entry.SeverityWarn, Message: undeclared(parts, ev.KV).message()})
}
