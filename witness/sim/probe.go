package sim

import (
	"time"

	"quorate/witness/cluster"
	"quorate/witness/host"
)

// prober watches the hosts from one witness.
type prober struct {
	reach, session [maxPlaces]sign // by place of the host
	probesLife     int             // the life of the witness, plus one, in which probeFailovers was started
	excusing       [maxPlaces]bool
}

type sign struct {
	down bool
	said time.Duration // when it was last asserted
}

const probeEvery = 4 * time.Second

func (n *node) probeLater() {
	n.w.after(n.w.between(probeEvery-time.Second, probeEvery), &n.actor, n.probe)
}

func (n *node) probe() {
	if n.w.opt.Sites && n.probesLife != n.life+1 {
		n.probesLife = n.life + 1
		n.probeFailovers()
	}
	var items []host.Observation
	for _, h := range n.w.hosts {
		items = n.excuse(items, h)
		if h.cluster.fast == cluster.FastOff {
			continue
		}
		look := func(s *sign, kind string, down bool) {
			if down != s.down || down && n.w.now-s.said >= host.SignalRefresh {
				s.down, s.said = down, n.w.now
				items = append(items, host.Observation{Host: h.name, Kind: kind, Down: down})
			}
		}
		look(&n.reach[h.place], host.SignalReach, !h.on || !n.w.net.both(n.place(), h.place))
		look(&n.session[h.place], host.SignalSession, !h.on || h.member.down || n.w.net.cut[h.place][n.place()])
	}
	if items = n.checkPaths(items); len(items) > 0 {
		n.forward(host.Observe{Witness: n.name, Items: items})
	}
	n.probeLater()
}
