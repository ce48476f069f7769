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

// UnconfiguredCluster is a Patroni cluster that stores its keys on the witnesses but is not in the
// configuration. The witnesses act as a plain etcd for it: it has no DNS names and no fencing, and
// only Patroni itself prevents two primaries.
type UnconfiguredCluster struct {
	Namespace, Scope string // These are Patroni's settings of the same names.
	Leader           string // Leader is the member that holds the leader key.
	APIURL           string // APIURL is the URL of the leader's REST API, if it publishes one.
}

// maxUnconfigured limits the search for unconfigured clusters, because any client may have written
// the keys.
const maxUnconfigured = 100

// UnconfiguredClusters returns up to 100 unconfigured Patroni clusters that have a leader, in the
// order of their keys. It visits one key below each "/<namespace>/<scope>/" prefix, and then skips
// to the next prefix. The result is used to alert operators to these clusters, and to warn before
// one is configured under a name other than its scope.
func (s *Registry) UnconfiguredClusters() []UnconfiguredCluster {
	var out []UnconfiguredCluster
	for from, hops := "/", 0; hops < 10*maxUnconfigured && len(out) < maxUnconfigured; hops++ {
		// The character "0" follows "/", so this range covers all keys that start with a slash.
		res, err := s.KV.Range(kv.RangeRequest{Key: []byte(from), RangeEnd: []byte("0"), Limit: 1, KeysOnly: true})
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
		if leader != nil && len(leader.Value) > 0 && s.isUnclaimedPrefix(prefix) {
			u := newUnconfiguredCluster(parts, leader)
			u.APIURL = parsePatroniAPIURL(s.KV.Get(prefix + "members/" + string(leader.Value)))
			out = append(out, u)
		}
		from = kv.PrefixEnd(prefix)
	}
	return out
}

// plainHost matches a host that can appear in a shell command without quotes. Any client that may
// write keys can choose the URL, so it is not trusted.
var plainHost = regexp.MustCompile(`^[A-Za-z0-9.:\[\]-]+$`)

// parsePatroniAPIURL returns the scheme and host of the REST API URL in a Patroni member key. It
// returns "" if the key is nil or invalid, or if the URL cannot safely appear in a shell command.
func parsePatroniAPIURL(member *kv.KeyValue) string {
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
	if err != nil {
		return ""
	}
	isHTTP := u.Scheme == "http" || u.Scheme == "https"
	isSafeHost := u.Host != "" && len(u.Host) <= 255 && plainHost.MatchString(u.Host)
	if !isHTTP || !isSafeHost {
		return ""
	}
	return u.Scheme + "://" + u.Host
}

// NextSteps returns the step that adds the cluster to the configuration.
func (u UnconfiguredCluster) NextSteps() []api.Remedy {
	return []api.Remedy{{
		Text:    "add the cluster to the configuration. Pass the URL of Patroni's REST API on any of its members:",
		Command: "witnessctl cluster adopt " + textutil.OrDefault(u.APIURL, "http://HOST:8008"),
	}}
}

// newUnconfiguredCluster describes a cluster from its leader key, and from the name of that key
// split at slashes. It truncates the values, because their length has not been validated.
func newUnconfiguredCluster(parts []string, leader *kv.KeyValue) UnconfiguredCluster {
	return UnconfiguredCluster{
		Namespace: textutil.TruncateName(parts[1]),
		Scope:     textutil.TruncateName(parts[2]),
		Leader:    textutil.TruncateName(string(leader.Value)),
	}
}

// isUnclaimedPrefix reports whether the leader key below a prefix belongs to no configured cluster.
func (s *Registry) isUnclaimedPrefix(prefix string) bool {
	name, _ := s.ClusterOfKey(prefix + "leader")
	return name == ""
}

// usesPrefix reports whether the cluster's keys are stored below exactly this prefix.
func (u UnconfiguredCluster) usesPrefix(prefix string) bool {
	return prefix == "/"+u.Namespace+"/"+u.Scope+"/"
}

// String returns the warning that the cluster is not configured.
func (u UnconfiguredCluster) String() string { return u.warningMessage().String() }

// warningMessage returns the warning that the cluster is not configured, in the form that an event
// stores.
func (u UnconfiguredCluster) warningMessage() message.Message {
	return message.New("cluster.not-configured",
		"member", u.Leader, "scope", u.Scope, "namespace", u.Namespace)
}

// reportUnconfiguredLeader emits a warning if a key change shows that a member has become the
// leader of a Patroni cluster that is not configured. Renewals do not write the leader key, so
// there is one event for each new leader.
func (tx Tx) reportUnconfiguredLeader(ev *kv.Event) {
	parts := strings.Split(string(ev.KV.Key), "/")
	isLeaderKey := len(parts) == 4 && parts[0] == "" && parts[3] == "leader"
	isAcquired := ev.Type == kv.Put && len(ev.KV.Value) > 0 && ev.KV.Lease != 0
	isSameLeader := ev.Prev != nil && string(ev.Prev.Value) == string(ev.KV.Value)
	if !isLeaderKey || !isAcquired || isSameLeader {
		return
	}
	tx.Emit(entry.Event{
		Kind:     "unconfigured-cluster",
		Severity: entry.SeverityWarn,
		Message:  newUnconfiguredCluster(parts, ev.KV).warningMessage(),
	})
}
