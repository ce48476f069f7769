package zone

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// This file disables DNSSEC for a zone (RFC 6781 section 4.4), in an order that validating
// resolvers can follow.
//
// First, all key-signing keys (KSKs) enter the stage KeyEnding, in which the CDS and CDNSKEY
// records ask the parent zone to delete the DS records (RFC 8078 section 4). When the parent zone
// has no DS record left, the KSKs are in the stage KeyLeaving for as long as resolvers may cache
// one. If a DS record reappears, they return to KeyEnding. Finally, all keys of the zone are
// removed at once. The zone stays signed until then, so an operator can still cancel.

// IsDisablingDNSSEC reports whether DNSSEC is being disabled for a zone. That is the case if the
// zone has KSKs, and all of them are ending or leaving.
func (s *Zones) IsDisablingDNSSEC(zone string) bool {
	hasKSK := false
	for _, k := range s.zoneKeys {
		if k.Zone == zone && !k.ZSK {
			if k.Stage != KeyEnding && k.Stage != KeyLeaving {
				return false
			}
			hasKSK = true
		}
	}
	return hasKSK
}

// advanceDNSSECDisabling moves all KSKs of a zone to the stage that c requests:
//
//   - KeyEnding starts to disable DNSSEC, or reports that a DS record has reappeared.
//   - KeyLeaving reports that the parent zone has no DS record left.
//   - KeyIncoming cancels the process.
//   - The empty stage removes all keys. It is refused while resolvers may cache a DS record,
//     because they would reject unsigned answers.
func (tx Tx) advanceDNSSECDisabling(c AdvanceZoneKey) {
	isDisabling := tx.State.IsDisablingDNSSEC(c.Zone)
	keys := slices.Clone(tx.State.zoneKeys)
	// This is the position of the zone's newest KSK.
	last := -1
	for i, k := range keys {
		if k.Zone == c.Zone && !k.ZSK {
			last = i
		}
	}
	if last < 0 {
		tx.Err = entry.Errorf(entry.CodeNotFound, "zone %s has no DNSSEC key-signing key", displayName(c.Zone))
		return
	}
	from := keys[last].Stage
	until := keys[last].Until
	by := textutil.TruncateName(c.By)
	text := message.None
	delay := max(KeyPropagationDelay, tx.State.unsignedCachedUntil(c.Zone).Sub(tx.State.Now))
	switch {
	case c.Stage == KeyEnding && isDisabling && from == KeyLeaving:
		text = message.New("dnssec.ds-returned", "zone", c.Zone, "by", by)
	case c.Stage == KeyEnding && isDisabling:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"DNSSEC for zone %s is already being disabled. Check the progress with `witnessctl dns key list`",
			displayName(c.Zone))
	case c.Stage == KeyEnding:
		text = message.New("dnssec.disabling", "zone", c.Zone, "by", by)
	case c.Stage == KeyIncoming && !isDisabling:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"DNSSEC is not being disabled for zone %s, so there is nothing to cancel", displayName(c.Zone))
	case c.Stage == KeyIncoming:
		text = message.New("dnssec.kept",
			"zone", c.Zone, "by", by, "wait_seconds", delay, "key", keys[last].ID)
	case c.Stage == KeyLeaving && !isDisabling:
		tx.Err = entry.Errorf(entry.CodeConflict, "the DS record of zone %s cannot be marked as removed yet. First "+
			"start disabling DNSSEC with `witnessctl dns key remove %s`",
			displayName(c.Zone), displayName(c.Zone))
	case c.Stage == KeyLeaving && from == KeyEnding:
		text = message.New("dnssec.ds-removed", "zone", c.Zone, "by", by, "wait_seconds", boundedDSTTL(c))
	case c.Stage == "" && from == KeyLeaving && tx.State.Now < until:
		tx.Err = entry.Refusedf("dns.key-time", "zone %s must stay signed for another %s. "+
			"Resolvers that still cache its DS record would reject unsigned responses",
			displayName(c.Zone), until.Sub(tx.State.Now))
	case c.Stage == "" && from == KeyLeaving:
		text = message.New("dnssec.disabled", "zone", c.Zone)
	default:
		next := "The next step is to remove the DS record from the parent zone"
		if from == KeyLeaving {
			next = "The DS record is already marked as removed. " +
				"The keys will be deleted automatically when resolver caches have expired"
		}
		tx.Err = entry.Errorf(entry.CodeConflict, "this command is not the next step in disabling DNSSEC for zone "+
			"%s. %s. Check the progress with `witnessctl dns key list`",
			displayName(c.Zone), next)
	}
	if tx.Err != nil {
		return
	}
	for i := range keys {
		k := &keys[i]
		if k.Zone != c.Zone || k.ZSK {
			continue
		}
		k.setStage(c.Stage, tx.State.Now, 0)
		switch {
		case c.Stage == KeyLeaving:
			k.Until = tx.State.Now.Add(boundedDSTTL(c))
		case c.Stage == KeyIncoming && (i == last || k.UnsignedCachedUntil > tx.State.Now):
			k.Until = tx.State.Now.Add(delay)
		case c.Stage == KeyIncoming: // An older KSK signs until the newest one has taken over.
			k.Stage = KeyActive
		}
	}
	if c.Stage == "" {
		keys = slices.DeleteFunc(keys, func(k ZoneKey) bool { return k.Zone == c.Zone })
	}
	tx.State.zoneKeys = keys
	tx.State.DNSIndex = tx.Entry.Index
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{Kind: "zone-key", Severity: entry.SeverityWarn, Message: text})
}

// boundedDSTTL returns how long resolvers may cache a DS record according to the command, limited
// to the range from 0 to maxDSTTL.
func boundedDSTTL(c AdvanceZoneKey) time.Duration { return max(0, min(c.DSTTL, maxDSTTL)) }
