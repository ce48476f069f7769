package witness

import (
	"quorate/witness/access"
	"quorate/witness/cluster"
	"quorate/witness/entry"
	"quorate/witness/zone"
)

// Functions that have become methods, until their callers have followed.

func Check(s *State, p *cluster.Plan) *entry.Error { return s.Check(p) }

func Busy(s *State) bool { return s.Busy() }

func Moot(s *State, a *cluster.Action) string { return s.Obsolete(a) }

func Unfit(s *State, c *cluster.Cluster, m *cluster.Member) string { return s.Unfit(c, m) }

func Authorize(s *State, who access.Who, p access.Permission, t access.Target) access.Permit {
	return s.Authorize(who, p, t)
}

func DueForeign(s *State) []zone.ForeignPlan { return s.DueForeign() }

func DueZoneKeys(s *State, now entry.Time) []zone.MoveZoneKey { return s.DueZoneKeys(now) }
