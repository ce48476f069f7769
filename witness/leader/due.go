package leader

import (
	"context"
	"time"

	"quorate/witness"
)

// maxSignals bounds the observations of one entry.
const maxSignals = 500

// due does what time alone brings about for a cluster: it reports holders whose renewal is late and those that are back in
// time, and ends preparations. It looks at the clusters that have changed, or whose moment has come.
func (l *Loop) due(ctx context.Context, v witness.View) {
	s, now := v.State, time.Now()
	if l.seen == nil || l.seen.Term != s.Term {
		l.seen = witness.New()
	}
	for name := range s.ChangedClusters(l.seen) {
		l.agenda.By(name, now)
	}
	l.seen = s
	var items []witness.Observation
	var commands []witness.Command
	for _, name := range l.agenda.Due(now) {
		c := s.Cluster(name)
		if c == nil {
			continue
		}
		if c.Prepared != nil {
			l.agenda.By(name, now.Add(tick))
		}
		if end, over := c.PreparedOver(v.Now); over {
			commands = append(commands, end)
		}
		if c.Holder == "" || c.Guard != nil || c.Quorum != nil {
			continue
		}
		since, ok := l.Node.SinceRenewal(c.HolderLease)
		limit := witness.RenewalLimit(c.Settings)
		late := since > limit
		if ok && !late && c.Overdue == nil {
			l.agenda.By(name, now.Add(limit-since))
			continue
		}
		l.agenda.By(name, now.Add(tick))
		if ok && late != (c.Overdue != nil) && len(items) < maxSignals {
			detail := "renewed " + since.Round(time.Millisecond).String() + " ago"
			if late {
				detail += ", expected every " + limit.String()
			}
			items = append(items, witness.Observation{Cluster: name, Kind: witness.SignalRenewal, Down: late, Detail: detail})
		}
	}
	if len(items) > 0 {
		commands = append(commands, witness.Observe{Witness: l.Node.Name(), Items: items})
	}
	ctx, cancel := context.WithTimeout(ctx, proposeMax)
	defer cancel()
	for _, cmd := range commands {
		if _, err := l.Node.ProposeLocal(ctx, cmd); err != nil {
			l.Log.Debug("it waits for the next look", "command", witness.Kind(cmd), "err", err)
		}
	}
}
