package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// prober holds the state of the host probes of one witness.
type prober struct {
	reach, session    [maxPlaces]signalState // The index is the place of the host.
	probesIncarnation int                    // The incarnation of the witness that started probeFailovers, plus one.
	reportedRejected  [maxPlaces]bool
}

type signalState struct {
	reportedAt time.Duration // When the signal was last reported.
}

const probeInterval = 4 * time.Second

func (n *witnessNode) probeLater() {
	n.w.schedule(n.w.randomDuration(probeInterval-time.Second, probeInterval), &n.actor, n.probeHosts)
}

// isReportedDown reports whether the state has a signal of the given kind in which the witness
// reports the host as down.
func isReportedDown(state *host.HostState, kind, witness string) bool {
	return slices.ContainsFunc(state.Signals, func(s host.Signal) bool {
		return s.Kind == kind && s.Witness == witness && s.Down
	})
}

// isProbing reports whether the witnesses probe a host. They do unless the host's first cluster has
// fast failover turned off.
func (n *witnessNode) isProbing(h *machine) bool {
	c := n.state.Cluster(n.state.Placements[h.name].Cluster)
	return c != nil && c.Spec.FastFailover != cluster.FastFailoverOff
}

// probeHosts periodically checks the reachability, the client sessions and the fence devices of all
// hosts, and sends the new observations to the Raft leader. A signal that stays down is refreshed
// regularly.
func (n *witnessNode) probeHosts() {
	// Start the periodic failover probes once for each incarnation of the witness, which is each
	// start of its process.
	if n.w.opt.Sites && n.probesIncarnation != n.incarnation+1 {
		n.probesIncarnation = n.incarnation + 1
		n.probeFailovers()
	}
	var items []host.Observation
	for _, h := range n.w.hosts {
		items = n.observeRejection(items, h)
		if !n.isProbing(h) {
			continue
		}
		state := n.state.Host(h.name)
		observe := func(signal *signalState, kind string, down bool) {
			// As in probe.Reporter, a change is reported repeatedly until it is in the state.
			isNews := down != isReportedDown(state, kind, n.name)
			isDue := down && n.w.now-signal.reportedAt >= host.SignalRefreshInterval
			if !isNews && !isDue {
				return
			}
			signal.reportedAt = n.w.now
			item := host.Observation{Host: h.name, Kind: kind, Down: down}
			// The host responds although it counts as off. The index names the fencing that this
			// contradicts.
			if kind == host.SignalReach && !down && state.Fenced {
				item.AfterFencedIndex = state.FencedIndex
			}
			items = append(items, item)
		}
		observe(&n.reach[h.place], host.SignalReach, !h.on || !n.w.net.isConnected(n.place(), h.place))
		observe(&n.session[h.place], host.SignalSession, !h.hasClients() || n.w.net.cut[h.place][n.place()])
	}
	if items = n.observeFencePaths(items); len(items) > 0 {
		n.forwardToLeader(host.Observe{Witness: n.name, Items: items})
	}
	n.probeLater()
}
