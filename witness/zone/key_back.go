package zone

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// What has to be known again of the keys of a zone: the zone is back after it was declared no more, or the
// whole state is, from a backup.

// OrphanedKeyRetention is how long the keys of a zone are kept that is declared no more. If it comes back without
// them, by the next configuration, it is taken for forged for as long as its DS record is remembered.
const OrphanedKeyRetention = 30 * 24 * time.Hour

// restZoneKeys lays the keys of zones aside that are declared no more, and takes up those of zones that are
// back. What was incoming then has to be shown anew.
func (tx Tx) restZoneKeys() {
	tx.State.zoneKeys = slices.Clone(tx.State.zoneKeys)
	for i := range tx.State.zoneKeys {
		k := &tx.State.zoneKeys[i]
		switch declared := tx.State.Config.HasZone(k.Zone); {
		case declared && k.OrphanedAt != 0:
			k.OrphanedAt = 0
			if k.Stage == KeyIncoming {
				k.Since, k.Until = tx.State.Now, max(tx.State.Now.Add(KeyPropagationDelay), k.UnsignedCachedUntil)
			}
		case !declared && k.OrphanedAt == 0:
			k.OrphanedAt = max(tx.State.Now, 1)
			if i == slices.IndexFunc(tx.State.zoneKeys, func(o ZoneKey) bool { return o.Zone == k.Zone }) {
				tx.Emit(entry.Event{
					Kind: "zone-key", Severity: entry.SeverityWarn,
					Message: message.New("dnssec.keys-idle", "zone", k.Zone, "kept_seconds", OrphanedKeyRetention),
				})
			}
		}
	}
}

// forgetZoneKeys takes the keys of a zone away that is declared no more: in time, or because somebody says so.
func (tx Tx) forgetZoneKeys(c AdvanceZoneKey) {
	k := tx.State.zoneKeys[tx.State.zoneKey(c.Zone, c.ID)]
	if c.Stage != KeyEnding && (c.Stage != "" || tx.State.Now.Sub(k.OrphanedAt) < OrphanedKeyRetention) {
		tx.Err = entry.Errorf(entry.CodeConflict, "zone %s is no longer configured. Configure the zone again, or delete its DNSSEC keys with `witnessctl dns key remove %s`", c.Zone, c.Zone)
		return
	}
	tx.State.zoneKeys = slices.DeleteFunc(slices.Clone(tx.State.zoneKeys), func(k ZoneKey) bool { return k.Zone == c.Zone })
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "zone-key", Severity: entry.SeverityWarn,
		Message: message.New("dnssec.keys-deleted", "zone", c.Zone),
	})
}

// doubtZoneKeys takes back what is known of the world outside: since the backup the parent zones may have been
// told of newer keys, which are lost. The leader asks them again, and everybody sees which DS record belongs
// there. A roll-over that was under way finds out by itself.
//
// Resolvers may have seen newer zone signing keys, and not yet again those that are left. Until they have, the
// key signing key signs everything, which they know.
func (tx Tx) doubtZoneKeys() {
	before := tx.State.zoneKeys
	next := func(zone string, zsk bool) bool {
		return slices.ContainsFunc(before, func(k ZoneKey) bool {
			return k.Zone == zone && k.ZSK == zsk && (k.Stage == KeyIncoming || k.Stage == KeyReady)
		})
	}
	tx.State.zoneKeys = slices.Clone(before)
	for i := range tx.State.zoneKeys {
		switch k := &tx.State.zoneKeys[i]; {
		case k.ZSK && k.Stage == KeyActive && next(k.Zone, true):
			k.Stage, k.Since, k.Until = KeyLeaving, tx.State.Now, tx.State.Now.Add(zoneKeep)
		case k.ZSK && k.Stage != KeyLeaving:
			k.Stage, k.Since, k.Until = KeyIncoming, tx.State.Now, tx.State.Now.Add(KeyPropagationDelay)
		case k.ZSK:
		case k.Stage == KeyActive && !next(k.Zone, false):
			k.Stage, k.Since, k.Until = KeyReady, tx.State.Now, 0
		case k.Stage == KeyLeaving && tx.State.IsDisablingDNSSEC(k.Zone):
			k.Stage, k.Since, k.Until = KeyEnding, tx.State.Now, 0
		}
	}
}
