package dnssec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/miekg/dns"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/dnsfailover/parent"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
	"github.com/quorate/quorate/witness/zone/view"
)

const (
	// ParentPollInterval is how often the leader runs PollParents. The interval for a waiting key
	// grows over time to maxParentPollInterval, because some parent zones never get a DS record.
	ParentPollInterval    = 5 * time.Minute
	maxParentPollInterval = time.Hour
	// minDSTTL is the minimum TTL that is assumed for a DS record. A new leader has not seen the
	// old record, and no registry uses a longer TTL.
	minDSTTL = 24 * time.Hour
)

// PollParents queries the parent zones for DS records and proposes the resulting key transitions.
// It covers the keys that wait for their DS record to be published, and the zones that wait for
// their DS records to be removed because DNSSEC is being disabled. The longer a key has waited, the
// less often its parent zone is queried.
func (z *KeyManager) PollParents(ctx context.Context, v witness.View, propose func(entry.Command)) {
	if z.lastPolled == nil {
		z.lastPolled = map[string]time.Time{}
		z.longestDSTTL = map[string]time.Duration{}
	}
	polledForRemoval := map[string]bool{}
	for _, k := range v.State.ZoneKeys() {
		pause := min(v.Now.Sub(k.Since)/12, maxParentPollInterval)
		awaitsDSRemoval := v.State.IsDisablingDNSSEC(k.Zone) && !k.ZSK
		awaitsParent := k.Stage == zone.KeyReady || awaitsDSRemoval
		// A key is orphaned while its zone is not configured.
		if k.OrphanedAt != 0 || !awaitsParent {
			continue
		}
		if polledForRemoval[k.Zone] || time.Since(z.lastPolled[k.Zone]) < pause {
			continue
		}
		z.lastPolled[k.Zone] = time.Now()
		// All keys of a zone are removed together, so one query is enough.
		polledForRemoval[k.Zone] = awaitsDSRemoval
		if err := z.pollParent(ctx, v.State, k, propose); err != nil && ctx.Err() == nil {
			message := "cannot confirm that the parent zone has published the DS record of a DNSSEC key"
			if k.Stage == zone.KeyEnding || k.Stage == zone.KeyLeaving {
				message = "cannot confirm that the parent zone has removed the DS record of a DNSSEC key"
			}
			z.Log.Info(message,
				"zone", k.Zone, "key_id", k.ID, "reason", err, "key_stage", k.Stage)
		}
	}
}

// pollParent queries the name servers of the parent zone and proposes the next stage of a key:
//
//   - A ready key becomes active if all servers have its DS record.
//   - An ending key becomes leaving if no server has a DS record.
//   - A leaving key returns to ending if any server has a DS record again.
//
// The error explains why the key cannot advance.
func (z *KeyManager) pollParent(
	ctx context.Context, s *witness.State, key zone.ZoneKey, propose func(entry.Command),
) error {
	var answer parent.Response
	servers := view.FindZone(s.Config, key.Zone).ParentServers
	next := zone.KeyActive
	private, err := z.Sealer.OpenText(secretScope(key.Zone), key.Private)
	switch {
	case key.Stage == zone.KeyEnding:
		next = zone.KeyLeaving
		answer, err = z.Parent.CheckDSRemoved(ctx, key.Zone, servers)
	case key.Stage == zone.KeyLeaving:
		next = zone.KeyEnding
		// A failed query changes nothing. If the witnesses cannot query the parent zone, an
		// operator has confirmed the removal.
		answer, _ = z.Parent.CheckDSRemoved(ctx, key.Zone, servers)
		if !answer.HasDS {
			return nil
		}
		err = nil // This step does not need the private key, so a failure to decrypt it is ignored.
	case err == nil:
		answer, err = z.Parent.CheckDSPublished(ctx, key.Zone, servers,
			dnsfailover.SigningKey{Private: private, SEP: true}.MatchesDS)
	}
	z.longestDSTTL[key.Zone] = max(z.longestDSTTL[key.Zone], answer.TTL)
	if err != nil {
		return err
	}
	longest, err := longestTTL(s, key.Zone)
	if err != nil {
		return err
	}
	propose(zone.AdvanceZoneKey{
		Zone: key.Zone, ID: key.ID, Stage: next, DSTTL: max(minDSTTL, z.longestDSTTL[key.Zone], longest),
		By: fmt.Sprintf("%s (queried %s)", z.Node.Name(), strings.Join(answer.Servers, ", ")),
	})
	return nil
}

// longestTTL returns the longest TTL of all records in a zone, or an error if the zone is not
// served. For that long, resolvers may cache records that only the old key has signed.
func longestTTL(s *witness.State, zone string) (time.Duration, error) {
	view, err := new(view.Builder).View(s)
	at := slices.IndexFunc(view.Zones, func(z dnsfailover.Zone) bool { return dns.CanonicalName(z.Name) == zone })
	if at < 0 {
		return 0, errors.Join(fmt.Errorf("the DNSSEC change is on hold because zone %s is not loaded. "+
			"Check the log of this witness for errors about the zone", strings.TrimSuffix(zone, ".")), err)
	}
	out := max(view.Zones[at].TTL, view.Zones[at].NSTTL)
	for set := range view.Zones[at].RRsets() {
		out = max(out, set.TTL)
	}
	return time.Duration(out) * time.Second, nil
}
