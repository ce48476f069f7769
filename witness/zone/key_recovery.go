package zone

import (
	"slices"
	"time"

	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// This file handles DNSSEC keys (see [ZoneKey]) after an interruption: a zone was removed from the
// configuration and may return, or the whole state was restored from a backup. A key is orphaned
// while its zone is not configured.

// OrphanedKeyRetention is how long the keys of a zone are kept after the zone was removed from the
// configuration. If a later configuration brought the zone back without its keys, resolvers would
// reject its answers as forged for as long as they know its DS record.
const OrphanedKeyRetention = 30 * 24 * time.Hour

// updateOrphanedKeys marks the keys of zones that are no longer configured as orphaned, and resumes
// the keys of zones that are configured again. An incoming key restarts its propagation delay,
// because it was not published in the meantime.
func (tx Tx) updateOrphanedKeys() {
	tx.State.zoneKeys = slices.Clone(tx.State.zoneKeys)
	for i := range tx.State.zoneKeys {
		k := &tx.State.zoneKeys[i]
		switch isConfigured := tx.State.Config.HasZone(k.Zone); {
		case isConfigured && k.OrphanedAt != 0:
			k.OrphanedAt = 0
			if k.Stage == KeyIncoming {
				k.Since = tx.State.Now
				k.Until = max(tx.State.Now.Add(KeyPropagationDelay), k.UnsignedCachedUntil)
			}
		case !isConfigured && k.OrphanedAt == 0:
			// Zero would mean that the key is not orphaned.
			k.OrphanedAt = max(tx.State.Now, 1)
			isFirstKeyOfZone := i == slices.IndexFunc(tx.State.zoneKeys, func(o ZoneKey) bool {
				return o.Zone == k.Zone
			})
			if isFirstKeyOfZone {
				tx.Emit(entry.Event{
					Kind: "zone-key", Severity: entry.SeverityWarn,
					Message: message.New("dnssec.keys-idle", "zone", k.Zone, "kept_seconds", OrphanedKeyRetention),
				})
			}
		}
	}
}

// deleteOrphanedKeys deletes all keys of a zone that is no longer configured. It accepts the
// command if an operator requests the removal (stage KeyEnding), or if [OrphanedKeyRetention] has
// passed.
func (tx Tx) deleteOrphanedKeys(c AdvanceZoneKey) {
	k := tx.State.zoneKeys[tx.State.zoneKeyIndex(c.Zone, c.ID)]
	hasRetentionExpired := c.Stage == "" && tx.State.Now.Sub(k.OrphanedAt) >= OrphanedKeyRetention
	if c.Stage != KeyEnding && !hasRetentionExpired {
		tx.Err = entry.Errorf(entry.CodeConflict, "zone %s is no longer configured, "+
			"so its DNSSEC keys cannot be updated. "+
			"Configure the zone again, or delete its DNSSEC keys with `witnessctl dns key remove %s`",
			displayName(c.Zone), displayName(c.Zone))
		return
	}
	tx.State.zoneKeys = slices.DeleteFunc(slices.Clone(tx.State.zoneKeys), func(k ZoneKey) bool {
		return k.Zone == c.Zone
	})
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{
		Kind: "zone-key", Severity: entry.SeverityWarn,
		Message: message.New("dnssec.keys-deleted", "zone", c.Zone),
	})
}

// rewindKeysAfterRestore moves keys back to stages that assume nothing about parent zones and
// resolvers.
//
// Since the backup, a parent zone may have received the DS record of a newer key, which is now
// lost. An active key-signing key (KSK) therefore becomes ready again: the leader queries the
// parent zone again, and operators see which DS record belongs there. A rollover that was in
// progress queries the parent zone anyway.
//
// Resolvers may also have cached newer zone-signing keys (ZSKs), and not the restored ones. The
// restored ZSKs therefore stop signing until resolvers know them again. In the meantime the KSK,
// which resolvers know, signs all records.
func (tx Tx) rewindKeysAfterRestore() {
	before := tx.State.zoneKeys
	hasPendingKey := func(zone string, zsk bool) bool {
		return slices.ContainsFunc(before, func(k ZoneKey) bool {
			isPending := k.Stage == KeyIncoming || k.Stage == KeyReady
			return k.Zone == zone && k.ZSK == zsk && isPending
		})
	}
	tx.State.zoneKeys = slices.Clone(before)
	for i := range tx.State.zoneKeys {
		switch k := &tx.State.zoneKeys[i]; {
		case k.ZSK && k.Stage == KeyActive && hasPendingKey(k.Zone, true):
			k.setStage(KeyLeaving, tx.State.Now, tx.State.Now.Add(maxResolverCacheTime))
		case k.ZSK && k.Stage != KeyLeaving:
			k.setStage(KeyIncoming, tx.State.Now, tx.State.Now.Add(KeyPropagationDelay))
		case k.ZSK:
			// A leaving ZSK keeps its stage.
		case k.Stage == KeyActive && !hasPendingKey(k.Zone, false):
			k.setStage(KeyReady, tx.State.Now, 0)
		case k.Stage == KeyLeaving && tx.State.IsDisablingDNSSEC(k.Zone):
			k.setStage(KeyEnding, tx.State.Now, 0)
		}
	}
}
