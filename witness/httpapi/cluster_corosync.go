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

// maxQnetdMessage is the size of the largest message, header included.
const maxQnetdMessage = 32768

type qnetdInput struct {
	Cluster string `query:"cluster" maxLength:"63" doc:"only this cluster, by its Quorate name or its corosync name"`
	ReadInput
}

func (a *API) qnetd(ctx context.Context, s *witness.State, in *qnetdInput) (api.QnetdBody, error) {
	out := api.QnetdBody{MaxSize: maxQnetdMessage, Clusters: []api.QnetdCluster{}}
	out.Info.TLS = "off"
	if a.opts.QnetdInfo != nil {
		out.Info = a.opts.QnetdInfo()
	}
	v, sees, only := a.view(s), a.sees(ctx, s), in.Cluster
	for name, c := range corosync.Clusters(&s.Registry) {
		if !sees(name, "") {
			continue
		}
		n := len(corosync.QuorumOf(c).ConnectedNodes())
		out.Clients += n
		if n > 0 {
			out.ActiveClusters++
		}
		if only == "" || only == name || only == c.Spec.QnetdName() {
			out.Clusters = append(out.Clusters, qnetdCluster(v, c, out.Info.ContactTimeout))
		}
	}
	return out, nil
}

func qnetdCluster(v witness.View, c *cluster.Cluster, contact float64) api.QnetdCluster {
	q := corosync.QuorumOf(c)
	out := api.QnetdCluster{
		Cluster: c.Name, Name: c.Spec.QnetdName(), Algorithm: q.Algorithm.String(), TieBreaker: q.TieBreaker.String(), Phase: q.Phase, RoundIndex: q.RoundIndex,
		Epoch: c.Epoch, Partition: c.Primary, NoVoteReason: q.NoVoteReason, Text: witness.Evaluate(v, c.Name).Summary, Nodes: []api.QnetdNode{},
	}
	if out.Phase == corosync.PhaseIdle {
		out.Phase = "idle"
	}
	nodes := q.ConnectedNodes()
	out.KeepActivePartition = q.Algorithm == vote.FFSplit && len(nodes) > 0
	slices.SortFunc(nodes, func(a, b *corosync.QuorumNode) int { return int(int64(a.ID) - int64(b.ID)) })
	for _, n := range nodes {
		e := n.Session
		out.KeepActivePartition = out.KeepActivePartition && e.KeepActive
		out.Nodes = append(out.Nodes, api.QnetdNode{
			Node: n.ID, Member: corosync.NodeName(c.Spec, n.ID), Address: mapped(e.Addr),
			Heartbeat:   api.Duration(time.Duration(e.Heartbeat) * time.Millisecond),
			ConfigNodes: e.ConfigNodes, ConfigVersion: e.ConfigVersion,
			Ring: e.Ring.String(), Members: e.Members, Heuristics: e.Heuristics.String(), MembershipHeuristics: e.MembershipHeuristics.String(), RegularHeuristics: e.RegularHeuristics.String(),
			TLS: e.TLS, CertificateVerified: e.Verified, Vote: e.LastSent.String(), LastVote: e.Vote.String(), Witness: e.Owner, Age: seconds(v.State.Now.Sub(e.Since)), Quorate: n.Quorate,
			NodeTimeout: corosync.PeerTimeout(e.Heartbeat).Seconds(), WitnessTimeout: corosync.SessionTimeout(e.Heartbeat, 0).Seconds() + contact,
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
	if v := a.b.View(); report.NeedsLogEntry(&v.State.Registry, v.Now) {
		if _, err := a.propose(ctx, report); err != nil {
			return api.SBDBody{}, err
		}
	}
	v := a.b.View()
	c, n := corosync.NodeOn(&v.State.Registry, in.Host)
	if n == nil {
		return api.SBDBody{}, errorf(entry.CodeNotFound, "cannot record the SBD status, because %q is not a corosync node that uses the quorum device", in.Host)
	}
	return api.SBDBody{SelfFencing: corosync.NodeSelfFencing(&v.State.Registry, c, n.ID, v.Now)}, nil
}
