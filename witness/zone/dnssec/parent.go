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
	// ParentPollInterval is how often the parent zone of a new key is asked at first; later it is once in
	// parentSeldom: there are zones whose parent never will have a DS record.
	ParentPollInterval = 5 * time.Minute
	parentSeldom       = time.Hour
	// leastDSTime is how long a DS record is taken to live at least. A new leader has not seen the
	// old one, and no registry has a longer TTL.
	leastDSTime = 24 * time.Hour
)

// PollParents asks the parent zones whether they name the keys that wait for it, or none any more.
func (z *KeyManager) PollParents(ctx context.Context, v witness.View, propose func(entry.Command)) {
	if z.asked == nil {
		z.asked, z.ttl = map[string]time.Time{}, map[string]time.Duration{}
	}
	ended := map[string]bool{}
	for _, k := range v.State.ZoneKeys() {
		pause := min(v.Now.Sub(k.Since)/12, parentSeldom)
		ends := v.State.IsDisablingDNSSEC(k.Zone) && !k.ZSK
		if k.OrphanedAt != 0 || k.Stage != zone.KeyReady && !ends || ended[k.Zone] || time.Since(z.asked[k.Zone]) < pause {
			continue
		}
		z.asked[k.Zone] = time.Now()
		ended[k.Zone] = ends // all keys of a zone end together
		if err := z.askParent(ctx, v.State, k, propose); err != nil && ctx.Err() == nil {
			z.Log.Info("a DNSSEC key is waiting for a DS record change in the parent zone", "zone", k.Zone, "key", k.ID, "stage", k.Stage, "reason", err)
		}
	}
}

// askParent records that the parent zone names a key, or no key of an ending zone, if all its name servers
// say so; and that it names one again, if any of them does.
func (z *KeyManager) askParent(ctx context.Context, s *witness.State, k zone.ZoneKey, propose func(entry.Command)) error {
	var answer parent.Response
	servers, next := view.FindZone(s.Config, k.Zone).ParentServers, zone.KeyActive
	private, err := z.Sealer.OpenText(keyPlace(k.Zone), k.Private)
	switch {
	case k.Stage == zone.KeyEnding:
		next = zone.KeyLeaving
		answer, err = z.Parent.CheckDSRemoved(ctx, k.Zone, servers)
	case k.Stage == zone.KeyLeaving:
		next = zone.KeyEnding
		if answer, _ = z.Parent.CheckDSRemoved(ctx, k.Zone, servers); !answer.HasDS { // who cannot ask has been told by a person
			return nil
		}
		err = nil // the key may be sealed for others: it is not needed
	case err == nil:
		answer, err = z.Parent.CheckDSPublished(ctx, k.Zone, servers, dnsfailover.SigningKey{Private: private, SEP: true}.MatchesDS)
	}
	z.ttl[k.Zone] = max(z.ttl[k.Zone], answer.TTL)
	if err != nil {
		return err
	}
	longest, err := longestTTL(s, k.Zone)
	if err != nil {
		return err
	}
	propose(zone.AdvanceZoneKey{
		Zone: k.Zone, ID: k.ID, Stage: next, DSTTL: max(leastDSTime, z.ttl[k.Zone], longest),
		By: fmt.Sprintf("%s (queried %s)", z.Node.Name(), strings.Join(answer.Servers, ", ")),
	})
	return nil
}

// longestTTL returns that of all records of a zone: some may be kept that only the old key has signed.
func longestTTL(s *witness.State, zone string) (time.Duration, error) {
	view, err := new(view.Builder).View(s)
	at := slices.IndexFunc(view.Zones, func(z dnsfailover.Zone) bool { return dns.CanonicalName(z.Name) == zone })
	if at < 0 {
		return 0, errors.Join(fmt.Errorf("zone %s is not served", zone), err)
	}
	out := max(view.Zones[at].TTL, view.Zones[at].NSTTL)
	for set := range view.Zones[at].RRsets() {
		out = max(out, set.TTL)
	}
	return time.Duration(out) * time.Second, nil
}
