package zone

import (
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// A signed zone becomes an unsigned one (RFC 6781 section 4.4) in the order in which resolvers can follow. All
// its key signing keys are ending: CDS and CDNSKEY ask the parent zone to delete the DS records (RFC 8078 section
// 4). When none is left there, they are leaving for as long as one may be remembered; if one comes back, they are
// ending again. Then all keys of the zone go at once. It is signed until then, so that the way back is open.

// IsDisablingDNSSEC says whether a zone is about to be signed no more.
func (s *Zones) IsDisablingDNSSEC(zone string) bool {
	some := false
	for _, k := range s.zoneKeys {
		if k.Zone == zone && !k.ZSK {
			if k.Stage != KeyEnding && k.Stage != KeyLeaving {
				return false
			}
			some = true
		}
	}
	return some
}

// endZoneKeys takes all key signing keys of a zone to the next stage of leaving DNSSEC, or back.
func (tx Tx) endZoneKeys(c AdvanceZoneKey) {
	leaves := tx.State.IsDisablingDNSSEC(c.Zone)
	keys := slices.Clone(tx.State.zoneKeys)
	last := -1
	for i, k := range keys {
		if k.Zone == c.Zone && !k.ZSK {
			last = i
		}
	}
	if last < 0 {
		tx.Err = entry.Errorf(entry.CodeNotFound, "zone %s has no DNSSEC key-signing key", c.Zone)
		return
	}
	from, until := keys[last].Stage, keys[last].Until
	by, text, settle := textutil.TruncateName(c.By), message.None, max(KeyPropagationDelay, tx.State.unsigned(c.Zone).Sub(tx.State.Now))
	switch {
	case c.Stage == KeyEnding && leaves && from == KeyLeaving:
		text = message.New("dnssec.ds-returned", "zone", c.Zone, "by", by)
	case c.Stage == KeyEnding && leaves:
		tx.Err = entry.Errorf(entry.CodeConflict, "DNSSEC for zone %s is already being disabled. Check the progress with `witnessctl dns key list`", c.Zone)
	case c.Stage == KeyEnding:
		text = message.New("dnssec.disabling", "zone", c.Zone, "by", by)
	case c.Stage == KeyIncoming && !leaves:
		tx.Err = entry.Errorf(entry.CodeConflict, "DNSSEC is not being disabled for zone %s, so there is nothing to cancel", c.Zone)
	case c.Stage == KeyIncoming:
		text = message.New("dnssec.kept",
			"zone", c.Zone, "by", by, "wait_seconds", settle, "key", keys[last].ID)
	case c.Stage == KeyLeaving && !leaves:
		tx.Err = entry.Errorf(entry.CodeConflict, "DNSSEC for zone %s is not being disabled, so its DS record must stay. To disable DNSSEC, run `witnessctl dns key remove %s` first", c.Zone, c.Zone)
	case c.Stage == KeyLeaving && from == KeyEnding:
		text = message.New("dnssec.ds-removed", "zone", c.Zone, "by", by, "wait_seconds", dsTime(c))
	case c.Stage == "" && from == KeyLeaving && tx.State.Now < until:
		tx.Err = entry.Refusedf("dns.key-time", "zone %s must stay signed for another %s. Resolvers that still cache its DS record would reject unsigned responses", c.Zone, until.Sub(tx.State.Now))
	case c.Stage == "" && from == KeyLeaving:
		text = message.New("dnssec.disabled", "zone", c.Zone)
	default:
		tx.Err = entry.Errorf(entry.CodeConflict, "the DNSSEC keys of zone %s cannot move from stage %s to stage %q. Check them with `witnessctl dns key list`", c.Zone, from, c.Stage)
	}
	if tx.Err != nil {
		return
	}
	for i := range keys {
		k := &keys[i]
		if k.Zone != c.Zone || k.ZSK {
			continue
		}
		k.Stage, k.Since, k.Until = c.Stage, tx.State.Now, 0
		switch {
		case c.Stage == KeyLeaving:
			k.Until = tx.State.Now.Add(dsTime(c))
		case c.Stage == KeyIncoming && (i == last || k.UnsignedCachedUntil > tx.State.Now):
			k.Until = tx.State.Now.Add(settle)
		case c.Stage == KeyIncoming: // it signs until the other one has taken over
			k.Stage = KeyActive
		}
	}
	if c.Stage == "" {
		keys = slices.DeleteFunc(keys, func(k ZoneKey) bool { return k.Zone == c.Zone })
	}
	tx.State.zoneKeys, tx.State.DNSIndex = keys, tx.Entry.Index
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{Kind: "zone-key", Severity: entry.SeverityWarn, Message: text})
}

// dsTime is how long a DS record may be remembered, as somebody says.
func dsTime(c AdvanceZoneKey) time.Duration { return max(0, min(c.DSTTL, maxDSTime)) }
