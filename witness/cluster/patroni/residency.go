package patroni

import (
	"bytes"
	"cmp"
	"encoding/json"
	"strings"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// This file makes an unmodified Patroni respect data residency.
//
// Refusing the leader key to an excluded member is not enough. A replica leaves the leader race if
// any other member has more WAL, so all allowed replicas would wait forever for the excluded one.
// Patroni skips that comparison for members whose key has the tag nofailover (ha.py,
// _is_healthiest_node). The witnesses therefore add the tag whenever an excluded replica writes its
// key. The tag also makes the primary prefer other members as synchronous standbys.
//
// The excluded member reads its own tags from patroni.yml. It still tries to acquire the leader
// key, and the witnesses refuse the write.

// residencyTag marks a member key to which the witnesses have added the tag nofailover.
const residencyTag = "quorate_residency"

// checkResidency returns an error if data residency forbids a member to take the leader key.
func checkResidency(c *cluster.Cluster, member string) error {
	m := c.MemberNamed(member)
	return c.CheckResidency(member, m != nil && claimsPrimary(m) && m.Healthy())
}

// refuseExcluded is like checkResidency, but returns a refusal for the state machine.
func refuseExcluded(c *cluster.Cluster, member string) *entry.Error {
	if checkResidency(c, member) == nil {
		return nil
	}
	return entry.Refuse(cluster.RuleResidency, message.New("promotion.residency",
		"member", textutil.TruncateName(member), "cluster", c.Name, "allowed", c.Residency().Allowed))
}

// CheckResidencyOfPut implements [cluster.ResidencyEnforcer]. Besides the leader key, it checks the
// /failover key. All members yield to the candidate in that key while the cluster has no primary,
// so an excluded candidate would block the failover.
func (Kind) CheckResidencyOfPut(c *cluster.Cluster, key string, value []byte) *entry.Error {
	var member string
	switch key {
	case "leader":
		member = textutil.ToValidUTF8(value)
	case "failover":
		member = failoverCandidate(value)
	}
	if member == "" {
		return nil
	}
	return refuseExcluded(c, member)
}

// failoverCandidate returns the member that a value of the /failover key asks to promote, or "".
func failoverCandidate(value []byte) string {
	var doc struct {
		Member    string `json:"member"`
		Candidate string `json:"candidate"`
	}
	if json.Unmarshal(value, &doc) != nil {
		_, candidate, _ := strings.Cut(textutil.ToValidUTF8(value), ":") // The oldest format is "leader:candidate".
		return strings.TrimSpace(candidate)
	}
	return cmp.Or(doc.Member, doc.Candidate)
}

// RestrictValue implements [cluster.ResidencyEnforcer]. It adds the tag nofailover to the key of an
// excluded member.
//
// A member that reports the primary role is not tagged. The other members must keep querying it, so
// that they do not take over while it is running.
func (Kind) RestrictValue(c *cluster.Cluster, key string, value []byte) []byte {
	member, isMemberKey := strings.CutPrefix(key, "members/")
	if !isMemberKey || c.Residency().Allows(member) {
		return value
	}
	var doc, tags map[string]json.RawMessage
	if json.Unmarshal(value, &doc) != nil || doc == nil {
		return value
	}
	// A missing or malformed role or list of tags counts as empty.
	var reported cluster.Member
	_ = json.Unmarshal(doc["role"], &reported.Role)
	_ = json.Unmarshal(doc["tags"], &tags)
	if claimsPrimary(&reported) || string(tags["nofailover"]) == "true" {
		return value
	}
	if tags == nil {
		tags = map[string]json.RawMessage{}
	}
	tags["nofailover"] = json.RawMessage("true")
	tags[residencyTag] = json.RawMessage("true")
	// Both maps hold valid JSON, so they always encode.
	doc["tags"], _ = json.Marshal(tags)
	restricted, _ := json.Marshal(doc)
	return restricted
}

// ApplyResidency implements [cluster.ResidencyEnforcer]. It tags the excluded replicas at once,
// because Patroni does not write a member key again while its content is unchanged. It also cancels
// a requested switchover to an excluded member.
//
// Patroni itself removes the tag from a member that is no longer excluded, because the stored key
// then differs from what the member would write.
func (k Kind) ApplyResidency(tx cluster.Tx, name string) {
	c := tx.State.Cluster(name)
	for _, m := range c.Members {
		key := tx.State.KV.Get(c.Spec.Prefix() + "members/" + m.Name)
		// A write to the key of a fenced member would count as a sign that its host is running.
		if key == nil || tx.State.Host(m.Host).Fenced {
			continue
		}
		if value := k.RestrictValue(c, "members/"+m.Name, key.Value); !bytes.Equal(value, key.Value) {
			tx.ReplaceValue(key.Key, value)
		}
	}
	if k.CheckResidencyOfPut(c, "failover", []byte(StateOf(c).FailoverKey)) != nil {
		tx.DeleteKey(c, "failover")
	}
}
