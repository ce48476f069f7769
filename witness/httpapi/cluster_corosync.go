package httpapi

import (
	"context"
	"net/netip"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/access"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/apiconv"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/cluster/corosync"
	"github.com/quorate/quorate/witness/cluster/corosync/vote"
	"github.com/quorate/quorate/witness/entry"
)

// QnetdInfo is what a witness knows of its own qnetd port.
type QnetdInfo struct {
	Address      string  `json:"address" doc:"on which this witness listens; empty = it does not serve corosync"`
	TLS          string  `json:"tls" enum:"off,on,required"`
	CertRequired bool    `json:"client_certificate_required"`
	Clients      int     `json:"clients" doc:"connected to this witness"`
	Contact      float64 `json:"contact_limit" doc:"seconds without the leader after which it ends its sessions"`
}

// QnetdBody is the quorum device as corosync-qnetd-tool shows it, and more.
type QnetdBody struct {
	api.Meta
	Info     QnetdInfo      `json:"info"`
	Clients  int            `json:"clients" doc:"connected to all witnesses"`
	Active   int            `json:"active_clusters" doc:"clusters with a connected client"`
	MaxSize  int            `json:"max_size" doc:"bytes of a message, either way"`
	Clusters []QnetdCluster `json:"clusters"`
}

// QnetdCluster is one corosync cluster.
type QnetdCluster struct {
	Cluster    string      `json:"cluster" doc:"as declared here"`
	Name       string      `json:"name" doc:"cluster_name of corosync"`
	Algorithm  string      `json:"algorithm"`
	KeepActive bool        `json:"keep_active_partition" doc:"all clients ask for it"`
	TieBreaker string      `json:"tie_breaker"`
	Phase      string      `json:"phase" enum:"idle,waiting,nack,ack"`
	Run        uint64      `json:"run,omitempty" doc:"log index that began the present run"`
	Epoch      uint64      `json:"epoch"`
	Holder     string      `json:"holder,omitempty" doc:"nodes of the partition that has the vote"`
	NotVoting  string      `json:"not_voting,omitempty" doc:"why the device gives no full vote"`
	Text       string      `json:"text" doc:"the decision in one sentence"`
	Nodes      []QnetdNode `json:"nodes"`
}

// QnetdNode is one connected node.
type QnetdNode struct {
	Node          uint32       `json:"node"`
	Member        string       `json:"member"`
	Address       string       `json:"address"`
	Heartbeat     api.Duration `json:"heartbeat"`
	Config        []uint32     `json:"config"`
	ConfigVersion uint64       `json:"config_version,omitempty"`
	Ring          string       `json:"ring"`
	Members       []uint32     `json:"members"`
	Heuristics    string       `json:"heuristics"`
	AtMembership  string       `json:"heuristics_membership"`
	Regular       string       `json:"heuristics_regular"`
	TLS           bool         `json:"tls"`
	Verified      bool         `json:"certificate_verified"`
	Vote          string       `json:"vote" doc:"last vote of any message"`
	LastVote      string       `json:"last_vote" doc:"last ACK or NACK"`
	Owner         string       `json:"owner" doc:"witness that has the connection"`
	Age           float64      `json:"age" doc:"seconds of cluster time since it connected"`
	Quorate       bool         `json:"quorate" doc:"what it says of itself"`
	Silent        float64      `json:"silent_limit" doc:"seconds of silence after which its witness ends the session"`
	OwnerSilent   float64      `json:"owner_limit" doc:"seconds of silence of its witness after which the leader ends it"`
}

// maxQnetdMessage is the size of the largest message, header included.
const maxQnetdMessage = 32768

type qnetdInput struct {
	Cluster string `query:"cluster" maxLength:"63" doc:"this one only, by either name"`
	ReadInput
}

func (a *API) qnetd(ctx context.Context, s *witness.State, in *qnetdInput) (QnetdBody, error) {
	out := QnetdBody{MaxSize: maxQnetdMessage, Clusters: []QnetdCluster{}}
	out.Info.TLS = "off"
	if a.opts.Qnetd != nil {
		out.Info = a.opts.Qnetd()
	}
	v, sees, only := a.view(s), a.sees(ctx, s), in.Cluster
	for name, c := range corosync.Clusters(&s.Registry) {
		if !sees(name, "") {
			continue
		}
		n := len(corosync.Of(c).Connected())
		out.Clients += n
		if n > 0 {
			out.Active++
		}
		if only == "" || only == name || only == c.Spec.QnetdName() {
			out.Clusters = append(out.Clusters, qnetdCluster(v, c, out.Info.Contact))
		}
	}
	return out, nil
}

func qnetdCluster(v witness.View, c *cluster.Cluster, contact float64) QnetdCluster {
	q := corosync.Of(c)
	out := QnetdCluster{
		Cluster: c.Name, Name: c.Spec.QnetdName(), Algorithm: q.Algorithm.String(), TieBreaker: q.TieBreaker.String(), Phase: q.Phase, Run: q.Run,
		Epoch: c.Epoch, Holder: c.Holder, NotVoting: q.NotVoting, Text: witness.Judge(v, c.Name).Sentence, Nodes: []QnetdNode{},
	}
	if out.Phase == corosync.PhaseIdle {
		out.Phase = "idle"
	}
	nodes := q.Connected()
	out.KeepActive = q.Algorithm == vote.FFSplit && len(nodes) > 0
	slices.SortFunc(nodes, func(a, b *corosync.QuorumNode) int { return int(int64(a.ID) - int64(b.ID)) })
	for _, n := range nodes {
		e := n.Session
		out.KeepActive = out.KeepActive && e.KeepActive
		out.Nodes = append(out.Nodes, QnetdNode{
			Node: n.ID, Member: corosync.NodeName(c.Spec, n.ID), Address: mapped(e.Addr),
			Heartbeat: api.Duration(time.Duration(e.Heartbeat) * time.Millisecond),
			Config:    e.Config, ConfigVersion: e.ConfigVersion,
			Ring: e.Ring.String(), Members: e.Members, Heuristics: e.Heuristics.String(), AtMembership: e.AtMembership.String(), Regular: e.Regular.String(),
			TLS: e.TLS, Verified: e.Verified, Vote: e.LastSent.String(), LastVote: e.Vote.String(), Owner: e.Owner, Age: seconds(v.State.Now.Sub(e.Since)), Quorate: n.Quorate,
			Silent: corosync.PeerLimit(e.Heartbeat).Seconds(), OwnerSilent: corosync.SessionLimit(e.Heartbeat, 0).Seconds() + contact,
		})
	}
	return out
}

// mapped writes an address as corosync-qnetd-tool does, whose socket is of IPv6.
func mapped(addr string) string {
	ap, err := netip.ParseAddrPort(addr)
	if err != nil || !ap.Addr().Is4() {
		return addr
	}
	return "::ffff:" + addr
}

type sbdInput struct {
	Host string `path:"host" maxLength:"63"`
	Body api.SBDStatus
}

// target names the host as the requester too, so that a principal tied to one node reports only for it.
func (in *sbdInput) target(*witness.State) access.Target {
	return access.Target{Host: in.Host, Requester: in.Host}
}

func (a *API) reportSBD(ctx context.Context, in *sbdInput) (api.SBDBody, error) {
	if err := checkNotOtherHost(ctx, a.b.State(), in.Host); err != nil {
		return api.SBDBody{}, err
	}
	report := corosync.SBDReport{Host: in.Host, Status: apiconv.StoredSBDStatus(in.Body)}
	// An outdated state could hide that the report is news.
	limited, cancel := context.WithTimeout(ctx, proposeTime)
	defer cancel()
	if err := a.b.Barrier(limited); err != nil {
		return api.SBDBody{}, err
	}
	if v := a.b.View(); report.IsNews(&v.State.Registry, v.Now) {
		if _, err := a.propose(ctx, report); err != nil {
			return api.SBDBody{}, err
		}
	}
	v := a.b.View()
	c, n := corosync.NodeOn(&v.State.Registry, in.Host)
	if n == nil {
		return api.SBDBody{}, errorf(entry.CodeNotFound, "%q is not a corosync node that uses the quorum device", in.Host)
	}
	return api.SBDBody{SelfFencing: corosync.NodeSelfFencing(&v.State.Registry, c, n.ID, v.Now)}, nil
}
