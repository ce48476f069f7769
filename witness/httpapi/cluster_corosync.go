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

// maxQnetdMessage is the size of the largest qnetd protocol message in bytes, including its header.
const maxQnetdMessage = 32768

type qnetdInput struct {
	Cluster string `query:"cluster" maxLength:"63" doc:"return only this cluster. Use its Quorate name or its corosync name"`
	ReadInput
}

// getQnetdStatus returns the clients and votes of the corosync quorum device. The totals cover all
// clusters that the caller may read, even if the request selects one cluster.
func (a *API) getQnetdStatus(ctx context.Context, s *witness.State, in *qnetdInput) (api.QnetdBody, error) {
	out := api.QnetdBody{MaxSize: maxQnetdMessage, Clusters: []api.QnetdCluster{}}
	out.Info.TLS = "off"
	if a.opts.QnetdInfo != nil {
		out.Info = a.opts.QnetdInfo()
	}
	v := a.viewOf(s)
	canRead := a.newReadFilter(ctx, s)
	only := in.Cluster
	for name, c := range corosync.Clusters(&s.Registry) {
		if !canRead(name, "") {
			continue
		}
		n := len(corosync.QuorumOf(c).ConnectedNodes())
		out.Clients += n
		if n > 0 {
			out.ActiveClusters++
		}
		if only == "" || only == name || only == c.Spec.QnetdName() {
			out.Clusters = append(out.Clusters, viewQnetdCluster(v, c, out.Info.ContactTimeout))
		}
	}
	return out, nil
}

// viewQnetdCluster describes the vote of a corosync cluster and its connected nodes, sorted by node
// ID. contactTimeout is in seconds, and is added to each node's session timeout.
func viewQnetdCluster(v witness.View, c *cluster.Cluster, contactTimeout float64) api.QnetdCluster {
	quorum := corosync.QuorumOf(c)
	out := api.QnetdCluster{
		Cluster:      c.Name,
		Name:         c.Spec.QnetdName(),
		Algorithm:    quorum.Algorithm.String(),
		TieBreaker:   quorum.TieBreaker.String(),
		Phase:        quorum.Phase,
		RoundIndex:   quorum.RoundIndex,
		Epoch:        c.Epoch,
		Partition:    c.Primary,
		NoVoteReason: quorum.NoVoteReason,
		Text:         witness.Evaluate(v, c.Name).Summary,
		Nodes:        []api.QnetdNode{},
	}
	if out.Phase == corosync.PhaseIdle {
		out.Phase = "idle"
	}
	nodes := quorum.ConnectedNodes()
	// corosync's keep_active_partition tie breaker applies only to the ffsplit algorithm, and is
	// shown only if all connected nodes request it.
	out.KeepActivePartition = quorum.Algorithm == vote.FFSplit && len(nodes) > 0
	slices.SortFunc(nodes, func(a, b *corosync.QuorumNode) int { return int(int64(a.ID) - int64(b.ID)) })
	for _, n := range nodes {
		session := n.Session
		out.KeepActivePartition = out.KeepActivePartition && session.KeepActive
		out.Nodes = append(out.Nodes, api.QnetdNode{
			Node:                 n.ID,
			Member:               corosync.NodeName(c.Spec, n.ID),
			Address:              toIPv4MappedAddress(session.Addr),
			Heartbeat:            api.Duration(time.Duration(session.Heartbeat) * time.Millisecond),
			ConfigNodes:          session.ConfigNodes,
			ConfigVersion:        session.ConfigVersion,
			Ring:                 session.Ring.String(),
			Members:              session.Members,
			Heuristics:           session.Heuristics.String(),
			MembershipHeuristics: session.MembershipHeuristics.String(),
			RegularHeuristics:    session.RegularHeuristics.String(),
			TLS:                  session.TLS,
			CertificateVerified:  session.Verified,
			Vote:                 session.LastSent.String(),
			LastVote:             session.Vote.String(),
			Witness:              session.Owner,
			Age:                  roundedSeconds(v.State.Now.Sub(session.Since)),
			Quorate:              n.Quorate,
			NodeTimeout:          corosync.PeerTimeout(session.Heartbeat).Seconds(),
			WitnessTimeout:       corosync.SessionTimeout(session.Heartbeat, 0).Seconds() + contactTimeout,
		})
	}
	return out
}

// toIPv4MappedAddress formats an IPv4 address and port as corosync-qnetd-tool does, whose server
// uses an IPv6 socket. Other addresses are returned unchanged.
func toIPv4MappedAddress(addr string) string {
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

// accessTarget also names the host as the requester, so that a principal that is tied to one node
// can report only for that node.
func (in *sbdInput) accessTarget(*witness.State) access.Target {
	return access.Target{Host: in.Host, Requester: in.Host}
}

// reportSBD records whether SBD, the watchdog daemon of a corosync node, is armed. It writes a Raft
// log entry only if the report needs one, and returns whether the node is trusted to fence itself.
func (a *API) reportSBD(ctx context.Context, in *sbdInput) (api.SBDBody, error) {
	if err := checkNotOtherHost(ctx, a.backend.State(), in.Host); err != nil {
		return api.SBDBody{}, err
	}
	report := corosync.SBDReport{Host: in.Host, Status: apiconv.StoredSBDStatus(in.Body)}
	// A stale state could hide that the report differs from the stored one.
	limited, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	if err := a.backend.Barrier(limited); err != nil {
		return api.SBDBody{}, err
	}
	if v := a.backend.View(); report.NeedsLogEntry(&v.State.Registry, v.Now) {
		if _, err := a.propose(ctx, report); err != nil {
			return api.SBDBody{}, err
		}
	}
	v := a.backend.View()
	c, n := corosync.NodeOn(&v.State.Registry, in.Host)
	if n == nil {
		return api.SBDBody{}, errorf(entry.CodeNotFound,
			"cannot record the SBD status. %q is not a corosync node that uses the quorum device", in.Host)
	}
	return api.SBDBody{SelfFencing: corosync.NodeSelfFencing(&v.State.Registry, c, n.ID, v.Now)}, nil
}
