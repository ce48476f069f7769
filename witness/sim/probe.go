package sim

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/host"
)

// prober watches the hosts from one witness.
type prober struct {
	reach, session [maxPlaces]sign // by place of the host
	probesLife     int             // the life of the witness, plus one, in which probeFailovers was started
	excusing       [maxPlaces]bool
}

type sign struct {
	said time.Duration // when it was last asserted
}

const probeEvery = 4 * time.Second

func (n *node) probeLater() {
	n.w.after(n.w.between(probeEvery-time.Second, probeEvery), &n.actor, n.probe)
}

func isReportedDown(state *host.HostState, kind, witness string) bool {
	return slices.ContainsFunc(state.Signals, func(s host.Signal) bool {
		return s.Kind == kind && s.Witness == witness && s.Down
	})
}

// isProbing reports whether the witnesses probe a host, which its first cluster decides.
func (n *node) isProbing(h *machine) bool {
	c := n.st.Cluster(n.st.Placements[h.name].Cluster)
	return c != nil && c.Spec.FastFailover != cluster.FastFailoverOff
}

func (n *node) probe() {
	if n.w.opt.Sites && n.probesLife != n.life+1 {
		n.probesLife = n.life + 1
		n.probeFailovers()
	}
	var items []host.Observation
	for _, h := range n.w.hosts {
		items = n.excuse(items, h)
		if !n.isProbing(h) {
			continue
		}
		state := n.st.Host(h.name)
		look := func(s *sign, kind string, down bool) {
			// As in probe.Reporter, an edge is repeated until the state has it.
			isNews := down != isReportedDown(state, kind, n.name)
			isDue := down && n.w.now-s.said >= host.SignalRefreshInterval
			if !isNews && !isDue {
				return
			}
			s.said = n.w.now
			item := host.Observation{Host: h.name, Kind: kind, Down: down}
			if kind == host.SignalReach && !down && state.Fenced {
				item.AfterFencedIndex = state.FencedIndex
			}
			items = append(items, item)
		}
		look(&n.reach[h.place], host.SignalReach, !h.on || !n.w.net.both(n.place(), h.place))
		look(&n.session[h.place], host.SignalSession, !h.hasClients() || n.w.net.cut[h.place][n.place()])
	}
	if items = n.checkPaths(items); len(items) > 0 {
		n.forward(host.Observe{Witness: n.name, Items: items})
	}
	n.probeLater()
}
