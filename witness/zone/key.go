package zone

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ZoneKey is a DNSSEC key of a zone. Its private key is encrypted like the secrets of fence
// devices. Every witness decrypts the key and computes its own signatures.
//
// A key is replaced by the double-signature method of RFC 7583 section 3.3.2. The new key signs
// alongside the old one. When no resolver can still cache the earlier DNSKEY set, the parent zone
// gets the new DS record. When no resolver can still cache the old DS record, the old key is
// removed. The leader queries the parent zone for the DS record, and an operator can also confirm
// it.
//
// A zone may also have a zone-signing key (ZSK). The ZSK signs all records except those about keys,
// and the other key, the key-signing key (KSK), then signs only those. The parent zone does not
// know the ZSK, so it is replaced automatically, by pre-publication (RFC 7583 section 3.2.1). The
// new ZSK is first published and later signs. The old ZSK is removed when none of its signatures
// can still be cached.
type ZoneKey struct {
	Zone    string `json:"zone"` // Zone is the zone name in lower case, with a final dot.
	ID      string `json:"id"`   // ID is the key tag.
	ZSK     bool   `json:"zsk,omitempty"`
	Private string `json:"private"`
	// DS is the record for the parent zone. For a ZSK it only distinguishes the key from others.
	DS    string `json:"ds"`
	Stage string `json:"stage"`
	// Since is the cluster time at which the key entered its stage.
	Since entry.Time `json:"since,omitempty"`
	// Until is the cluster time before which the key cannot advance to the next stage.
	Until entry.Time `json:"until,omitempty"`
	// OrphanedAt is the cluster time at which the zone was removed from the configuration. It is 0
	// while the zone is configured.
	OrphanedAt entry.Time `json:"idle,omitempty"`

	// UnsignedCachedUntil is the time until which caches may hold unsigned answers from before the
	// zone's first key. A validating resolver would reject such an answer as forged, so the parent
	// zone must not publish a DS record earlier.
	UnsignedCachedUntil entry.Time `json:"unsigned,omitempty"`
}

// These are the stages of a [ZoneKey].
const (
	// KeyIncoming is a published key that not all resolvers know yet. A KSK already signs in this
	// stage, and a ZSK does not.
	KeyIncoming = "incoming"
	// KeyReady is a KSK that the CDS and CDNSKEY records name. Its DS record should now be added
	// to the parent zone.
	KeyReady = "ready"
	// KeyActive is a KSK whose DS record is in the parent zone, or a ZSK that signs.
	KeyActive = "active"
	// KeyLeaving is a key that stays published while resolvers may cache its DS record (KSK) or
	// its signatures (ZSK).
	KeyLeaving = "leaving"
	// KeyEnding is a KSK of a zone for which DNSSEC is being disabled. The parent zone must
	// delete its DS records.
	KeyEnding = "ending"
)

// KeyPropagationDelay is how long a new key is published before the parent zone may name it. The
// TTL of the DNSKEY set is one hour, and secondary servers need additional time.
const KeyPropagationDelay = 2 * time.Hour

// maxResolverCacheTime is how long resolvers may cache records that a key has signed. Common
// resolvers cache nothing for longer, whatever the TTL.
const maxResolverCacheTime = 7 * 24 * time.Hour

// maxDSTTL limits how long a key waits for its DS record to expire from caches.
const maxDSTTL = 30 * 24 * time.Hour

type (
	// AddZoneKey is the command that starts to sign a zone, or starts a key rollover. If a key with
	// the same ID exists, the command only stores its re-encrypted private key.
	AddZoneKey struct {
		Key ZoneKey `json:"key"`
		By  string  `json:"by,omitempty"`
		// MaxCacheTTL is how long caches may keep an answer of the zone. See
		// ZoneKey.UnsignedCachedUntil.
		MaxCacheTTL time.Duration `json:"keep,omitempty"`
	}
	// AdvanceZoneKey is the command that moves a key to its next stage. DSTTL is how long resolvers
	// may cache the old DS record.
	AdvanceZoneKey struct {
		Zone  string        `json:"zone"`
		ID    string        `json:"id"`
		Stage string        `json:"stage"` // Stage is the new stage. An empty stage removes the key.
		DSTTL time.Duration `json:"ds_time,omitempty"`
		By    string        `json:"by,omitempty"`
	}
)

// CommandName returns the name of the command in the Raft log.
func (AddZoneKey) CommandName() string { return "add-zone-key" }

// CommandName returns the name of the command in the Raft log.
func (AdvanceZoneKey) CommandName() string { return "move-zone-key" }

// Requester returns the author of the command and a description of the request.
func (c AddZoneKey) Requester() (by string, what message.Message) {
	return c.By, message.New("command.add-zone-key", "zone", c.Key.Zone)
}

// Requester returns the author of the command and a description of the request.
func (c AdvanceZoneKey) Requester() (by string, what message.Message) {
	return c.By, message.New("command.advance-zone-key", "zone", c.Zone)
}

var (
	_ entry.Attributable = AddZoneKey{}
	_ entry.Attributable = AdvanceZoneKey{}
)

// CanonicalName returns a zone name as the state stores it: in lower case, with a final dot.
func CanonicalName(zone string) string { return textutil.FQDN(zone) }

// ZoneKeys returns the keys of all zones, in the order in which they were added. The caller must
// not modify the slice.
func (s *Zones) ZoneKeys() []ZoneKey { return s.zoneKeys }

// zoneKeyIndex returns the position of a key in zoneKeys, or -1 if the zone has no such key.
func (s *Zones) zoneKeyIndex(zone, id string) int {
	return slices.IndexFunc(s.zoneKeys, func(k ZoneKey) bool { return k.Zone == zone && k.ID == id })
}

// countKeys returns the number of ZSKs of a zone if zsk is true, and the number of KSKs otherwise.
func (s *Zones) countKeys(zone string, zsk bool) (n int) {
	for _, k := range s.zoneKeys {
		if k.Zone == zone && k.ZSK == zsk {
			n++
		}
	}
	return n
}

// unsignedCachedUntil returns the latest ZoneKey.UnsignedCachedUntil among the keys of a zone.
func (s *Zones) unsignedCachedUntil(zone string) (until entry.Time) {
	for _, k := range s.zoneKeys {
		if k.Zone == zone {
			until = max(until, k.UnsignedCachedUntil)
		}
	}
	return until
}

// isWellFormed reports whether the key has an ID, a DS record and an encrypted private key, and
// stays within the size limit.
func (k ZoneKey) isWellFormed() bool {
	isComplete := k.ID != "" && k.DS != "" && entry.IsSealed(k.Private)
	size := len(k.ID) + len(k.DS) + len(k.Private)
	return isComplete && size <= 4*entry.MaxKeyText
}

// addZoneKey adds a key in the stage KeyIncoming, or stores the re-encrypted private key of an
// existing key. A zone has at most two keys of each type: the current key and its successor.
func (tx Tx) addZoneKey(c AddZoneKey) {
	key := c.Key
	at := tx.State.zoneKeyIndex(key.Zone, key.ID)
	switch {
	case at < 0 && !tx.State.Config.HasZone(key.Zone):
		tx.Err = entry.Errorf(entry.CodeNotFound, "zone %s is not configured", displayName(key.Zone))
	case !key.isWellFormed():
		tx.Err = entry.Errorf(entry.CodeInvalid,
			"cannot add the DNSSEC key. "+
				"The witness generated it without a valid ID, DS record or encrypted private key. Report this bug")
	case at >= 0 && tx.State.zoneKeys[at].DS != key.DS:
		tx.Err = entry.Errorf(entry.CodeConflict, "zone %s already has a different DNSSEC key with the ID %s. "+
			"Run the command again to generate a key with another ID", displayName(key.Zone), key.ID)
	case at < 0 && tx.State.IsDisablingDNSSEC(key.Zone):
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot add a key to zone %s while DNSSEC is being disabled. "+
			"To keep DNSSEC, run `witnessctl dns key cancel-removal %s`", displayName(key.Zone),
			displayName(key.Zone))
	case at < 0 && tx.State.countKeys(key.Zone, key.ZSK) > 1:
		tx.Err = entry.Refusedf("dns.rolling", "zone %s already has a DNSSEC key rollover in progress. "+
			"Wait until it has finished. `witnessctl dns key list` shows the progress", displayName(key.Zone))
	case key.ZSK && tx.State.countKeys(key.Zone, false) == 0:
		tx.Err = entry.Errorf(entry.CodeConflict,
			"cannot add a zone-signing key because zone %s is not signed yet. Run `witnessctl dns key add %s` first",
			displayName(key.Zone), displayName(key.Zone))
	case at >= 0:
		tx.State.zoneKeys = slices.Clone(tx.State.zoneKeys)
		tx.State.zoneKeys[at].Private = key.Private
		// An old data key, which encrypts secrets, is dropped if nothing uses it anymore.
		tx.Hooks.SecretsResealed()
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "zone-key %s %s %s;", key.Zone, key.ID, key.Private)
	default:
		// Only the first key of a zone has unsigned answers to wait for. Later keys inherit its
		// deadline, so that they cannot become ready earlier.
		key.UnsignedCachedUntil = tx.State.unsignedCachedUntil(key.Zone)
		if tx.State.countKeys(key.Zone, false) == 0 {
			key.UnsignedCachedUntil = tx.State.Now.Add(min(c.MaxCacheTTL, maxResolverCacheTime))
		}
		delay := max(KeyPropagationDelay, key.UnsignedCachedUntil.Sub(tx.State.Now))
		key.setStage(KeyIncoming, tx.State.Now, tx.State.Now.Add(delay))
		key.OrphanedAt = 0
		tx.State.zoneKeys = append(slices.Clone(tx.State.zoneKeys), key)
		tx.State.DNSIndex = tx.Entry.Index
		tx.ID = tx.Entry.Index
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "zone-key %s %s %s;", key.Zone, key.ID, key.Private)
		text := message.New("dnssec.ksk-added",
			"zone", key.Zone, "key", key.ID, "by", textutil.TruncateName(c.By), "wait_seconds", delay)
		if key.ZSK {
			text = message.New("dnssec.zsk-added",
				"zone", key.Zone, "key", key.ID, "by", textutil.TruncateName(c.By), "wait_seconds", delay)
		}
		tx.Emit(entry.Event{Kind: "zone-key", Severity: entry.SeverityWarn, Message: text})
	}
}

// rolloverStageTexts explains each stage of a key to an operator.
var rolloverStageTexts = map[string]string{
	KeyIncoming: "The key is new, and resolvers must learn it before the next step",
	KeyReady:    "The parent zone must publish the key's DS record next",
	KeyActive:   "The key is already active",
	KeyLeaving:  "The key has been replaced, and will be removed automatically",
	KeyEnding:   "The parent zone must remove the key's DS record next",
}

// setStage moves the key to a stage that starts at since and lasts at least to until.
func (k *ZoneKey) setStage(stage string, since, until entry.Time) {
	k.Stage = stage
	k.Since = since
	k.Until = until
}

// advanceZoneKey moves a key to the next stage of a rollover, or removes it. It refuses the step
// before the key's Until time, because resolvers with older records in their caches would fail to
// validate the zone. Keys of zones that are no longer configured, and the steps that disable
// DNSSEC, have their own rules.
func (tx Tx) advanceZoneKey(c AdvanceZoneKey) {
	at := tx.State.zoneKeyIndex(c.Zone, c.ID)
	if at < 0 {
		tx.Err = entry.Errorf(entry.CodeNotFound,
			"zone %s has no key %s. `witnessctl dns key list` shows its DNSSEC keys", displayName(c.Zone), c.ID)
		return
	}
	if tx.State.zoneKeys[at].OrphanedAt != 0 {
		tx.deleteOrphanedKeys(c)
		return
	}
	// These stages can only be requested in order to disable DNSSEC, or to cancel that.
	isDisablingStep := c.Stage == KeyEnding || c.Stage == KeyLeaving || c.Stage == KeyIncoming
	if isDisablingStep || tx.State.IsDisablingDNSSEC(c.Zone) {
		tx.advanceDNSSECDisabling(c)
		return
	}
	keys := slices.Clone(tx.State.zoneKeys)
	key := &keys[at]
	if tx.State.Now < key.Until {
		tx.Err = entry.Refusedf("dns.key-time", "it is too early for the next rollover step of DNSSEC key %s (zone "+
			"%s). Resolvers may still cache the zone's older records. Wait for another %s",
			key.ID, displayName(key.Zone), key.Until.Sub(tx.State.Now))
		return
	}
	var text message.Message
	switch {
	case c.Stage == KeyActive && key.Stage == KeyIncoming && key.ZSK:
		text = message.New("dnssec.zsk-active", "key", key.ID, "zone", key.Zone)
		retireReplacedKeys(keys, key, tx.State.Now, maxResolverCacheTime)
	case c.Stage == KeyReady && key.Stage == KeyIncoming && !key.ZSK:
		text = message.New("dnssec.ksk-ready", "key", key.ID, "zone", key.Zone, "ds", key.DS)
	case c.Stage == KeyActive && key.Stage == KeyReady:
		text = message.New("dnssec.ksk-active", "zone", key.Zone, "key", key.ID, "by", textutil.TruncateName(c.By))
		retireReplacedKeys(keys, key, tx.State.Now, boundedDSTTL(c))
	case c.Stage == "" && key.Stage == KeyLeaving && key.ZSK:
		text = message.New("dnssec.zsk-removed", "key", key.ID, "zone", key.Zone)
	case c.Stage == "" && key.Stage == KeyLeaving:
		text = message.New("dnssec.ksk-removed", "key", key.ID, "zone", key.Zone)
	default:
		tx.Err = entry.Errorf(entry.CodeConflict, "this command is not the next step for DNSSEC key %s of zone %s. "+
			"%s. `witnessctl dns key list` shows the next step for each key",
			key.ID, displayName(key.Zone), rolloverStageTexts[key.Stage])
		return
	}
	key.setStage(c.Stage, tx.State.Now, 0)
	if c.Stage == "" {
		keys = slices.Delete(keys, at, at+1)
	}
	tx.State.zoneKeys = keys
	tx.State.DNSIndex = tx.Entry.Index
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{Kind: "zone-key", Severity: entry.SeverityWarn, Message: text})
}

// retireReplacedKeys moves the keys that next replaces to the stage KeyLeaving, for at least the
// duration after. A KSK signed all records until a ZSK became active, so it also stays for as long
// as resolvers may cache those signatures.
func retireReplacedKeys(keys []ZoneKey, next *ZoneKey, now entry.Time, after time.Duration) {
	until := now.Add(after)
	for _, k := range keys {
		isActiveZSK := k.ZSK && k.Zone == next.Zone && k.Stage == KeyActive
		if !next.ZSK && isActiveZSK {
			until = max(until, k.Since.Add(maxResolverCacheTime))
		}
	}
	for i := range keys {
		if k := &keys[i]; k.ID != next.ID && k.Zone == next.Zone && k.ZSK == next.ZSK {
			k.setStage(KeyLeaving, now, until)
		}
	}
}

// DueZoneKeySteps returns the key transitions that depend only on time and are due at now.
// Transitions that depend on the parent zone are not included. The Raft leader proposes them, so
// that key rollovers advance without an operator.
func (s *Zones) DueZoneKeySteps(now entry.Time) []AdvanceZoneKey {
	var out []AdvanceZoneKey
	// Some steps remove all keys of a zone at once, so the zone needs only one of them.
	hasStep := func(zone string) bool {
		return slices.ContainsFunc(out, func(step AdvanceZoneKey) bool { return step.Zone == zone })
	}
	for _, k := range s.zoneKeys {
		isDisabling := s.IsDisablingDNSSEC(k.Zone)
		isLeavingKSK := !k.ZSK && k.Stage == KeyLeaving
		switch {
		case k.OrphanedAt != 0:
			if now.Sub(k.OrphanedAt) >= OrphanedKeyRetention && !hasStep(k.Zone) {
				out = append(out, AdvanceZoneKey{Zone: k.Zone, ID: k.ID})
			}
		case now < k.Until:
		// The key must stay in its stage.
		case isDisabling && (!isLeavingKSK || hasStep(k.Zone)):
			// While DNSSEC is being disabled, the only step is the removal of the first leaving
			// KSK, which removes all keys of the zone.
		case k.Stage == KeyIncoming && k.ZSK:
			out = append(out, AdvanceZoneKey{Zone: k.Zone, ID: k.ID, Stage: KeyActive})
		case k.Stage == KeyIncoming:
			out = append(out, AdvanceZoneKey{Zone: k.Zone, ID: k.ID, Stage: KeyReady})
		case k.Stage == KeyLeaving:
			out = append(out, AdvanceZoneKey{Zone: k.Zone, ID: k.ID})
		}
	}
	return out
}
