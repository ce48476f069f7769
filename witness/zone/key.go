package zone

import (
	"fmt"
	"slices"
	"time"

	"github.com/quorate/quorate/internal/textutil"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/message"
)

// ZoneKey signs a DNS zone (DNSSEC). Its private half is sealed like the secrets of devices;
// every witness opens it and signs for itself.
//
// A key is replaced by the double-signature method of RFC 7583 section 3.3.2: the new key
// signs beside the old one; when every resolver has forgotten the time before, the parent
// zone is given the new DS record; when every resolver has forgotten the old one, the old key
// goes. The leader asks the parent zone whether it has it; a person can say so as well.
//
// A zone may have a zone signing key as well. It signs all records but those about keys, and
// the other key only those (a key signing key). The parent zone does not know it, so that it
// is replaced without anybody, by pre-publication (RFC 7583 section 3.2.1): the new one is
// shown, then it signs, then the old one goes when nothing that it has signed is left.
type ZoneKey struct {
	Zone       string     `json:"zone"` // lower case, with a final dot
	ID         string     `json:"id"`   // key tag
	ZSK        bool       `json:"zsk,omitempty"`
	Private    string     `json:"private"`
	DS         string     `json:"ds"` // the record for the parent zone; of a zone signing key only what tells it from others
	Stage      string     `json:"stage"`
	Since      entry.Time `json:"since,omitempty"` // cluster time of the stage
	Until      entry.Time `json:"until,omitempty"` // before which it cannot go on
	OrphanedAt entry.Time `json:"idle,omitempty"`  // cluster time at which its zone was declared no more; 0 = it is declared

	// UnsignedCachedUntil is until when caches may have answers from before the first key of the zone. Whoever validates
	// and is given one would take it for forged, so the parent zone can name no key sooner.
	UnsignedCachedUntil entry.Time `json:"unsigned,omitempty"`
}

// The stages of a key.
const (
	KeyIncoming = "incoming" // it signs (a zone signing key not yet), and not all resolvers know of it
	KeyReady    = "ready"    // CDS and CDNSKEY name it: its DS record belongs into the parent zone
	KeyActive   = "active"   // the parent zone names it, or a zone signing key signs
	KeyLeaving  = "leaving"  // until its DS record is forgotten, or what a zone signing key has signed
	KeyEnding   = "ending"   // the zone leaves DNSSEC: the parent zone has to delete its DS records
)

// KeyPropagationDelay is how long a new key signs before the parent zone may name it: the TTL of the
// DNSKEY set is an hour, and secondaries need their time.
const KeyPropagationDelay = 2 * time.Hour

// zoneKeep is how long resolvers may have records that a key has signed: common ones keep
// nothing longer, whatever its TTL.
const zoneKeep = 7 * 24 * time.Hour

// maxDSTime bounds what is waited for a DS record to be forgotten.
const maxDSTime = 30 * 24 * time.Hour

type (
	// AddZoneKey begins to sign a zone, or to replace its key. With the id of a key that
	// is there it only seals that key anew.
	AddZoneKey struct {
		Key         ZoneKey       `json:"key"`
		By          string        `json:"by,omitempty"`
		MaxCacheTTL time.Duration `json:"keep,omitempty"` // how long caches keep an answer of the zone: see ZoneKey.UnsignedCachedUntil
	}
	// AdvanceZoneKey takes a key to its next stage. DSTime is how long resolvers may keep the
	// old DS record.
	AdvanceZoneKey struct {
		Zone  string        `json:"zone"`
		ID    string        `json:"id"`
		Stage string        `json:"stage"` // "" = it goes
		DSTTL time.Duration `json:"ds_time,omitempty"`
		By    string        `json:"by,omitempty"`
	}
)

func (AddZoneKey) CommandName() string     { return "add-zone-key" }
func (AdvanceZoneKey) CommandName() string { return "move-zone-key" }
func (c AddZoneKey) Requester() (by string, what message.Message) {
	return c.By, message.New("command.add-zone-key", "zone", c.Key.Zone)
}

func (c AdvanceZoneKey) Requester() (by string, what message.Message) {
	return c.By, message.New("command.advance-zone-key", "zone", c.Zone)
}

var (
	_ entry.Attributable = AddZoneKey{}
	_ entry.Attributable = AdvanceZoneKey{}
)

// CanonicalName returns the name of a zone as keys have it.
func CanonicalName(zone string) string { return textutil.FQDN(zone) }

// ZoneKeys returns the keys of all zones, in the order in which they came. The slice must not
// be changed.
func (s *Zones) ZoneKeys() []ZoneKey { return s.zoneKeys }

func (s *Zones) zoneKey(zone, id string) int {
	return slices.IndexFunc(s.zoneKeys, func(k ZoneKey) bool { return k.Zone == zone && k.ID == id })
}

func (s *Zones) keysOf(zone string, zsk bool) (n int) {
	for _, k := range s.zoneKeys {
		if k.Zone == zone && k.ZSK == zsk {
			n++
		}
	}
	return n
}

// unsigned returns ZoneKey.UnsignedCachedUntil of a zone.
func (s *Zones) unsigned(zone string) (until entry.Time) {
	for _, k := range s.zoneKeys {
		if k.Zone == zone {
			until = max(until, k.UnsignedCachedUntil)
		}
	}
	return until
}

func (tx Tx) addZoneKey(c AddZoneKey) {
	k := c.Key
	at := tx.State.zoneKey(k.Zone, k.ID)
	switch {
	case at < 0 && !tx.State.Config.HasZone(k.Zone):
		tx.Err = entry.Errorf(entry.CodeNotFound, "zone %s is not configured", k.Zone)
	case k.ID == "" || k.DS == "" || !entry.IsSealed(k.Private) || len(k.ID)+len(k.DS)+len(k.Private) > 4*entry.MaxKeyText:
		tx.Err = entry.Errorf(entry.CodeInvalid, "cannot add the DNSSEC key. It requires an ID, a DS record and an encrypted private key")
	case at >= 0 && tx.State.zoneKeys[at].DS != k.DS:
		tx.Err = entry.Errorf(entry.CodeConflict, "zone %s already has a different DNSSEC key with the ID %s. Run the command again to generate a key with another ID", k.Zone, k.ID)
	case at < 0 && tx.State.IsDisablingDNSSEC(k.Zone):
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot add a key to zone %s while DNSSEC is being disabled. "+
			"To keep DNSSEC, run `witnessctl dns key cancel-removal %s`", k.Zone, k.Zone)
	case at < 0 && tx.State.keysOf(k.Zone, k.ZSK) > 1:
		tx.Err = entry.Refusedf("dns.rolling", "zone %s already has a DNSSEC key rollover in progress. Wait until it has finished. `witnessctl dns key list` shows the progress", k.Zone)
	case k.ZSK && tx.State.keysOf(k.Zone, false) == 0:
		tx.Err = entry.Errorf(entry.CodeConflict, "cannot add a zone-signing key because zone %s is not signed yet. Run `witnessctl dns key add %s` first", k.Zone, k.Zone)
	case at >= 0:
		tx.State.zoneKeys = slices.Clone(tx.State.zoneKeys)
		tx.State.zoneKeys[at].Private = k.Private
		tx.Hooks.SecretsResealed()
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "zone-key %s %s %s;", k.Zone, k.ID, k.Private)
	default:
		if k.UnsignedCachedUntil = tx.State.unsigned(k.Zone); tx.State.keysOf(k.Zone, false) == 0 {
			k.UnsignedCachedUntil = tx.State.Now.Add(min(c.MaxCacheTTL, zoneKeep))
		}
		settle := max(KeyPropagationDelay, k.UnsignedCachedUntil.Sub(tx.State.Now))
		k.Stage, k.Since, k.Until, k.OrphanedAt = KeyIncoming, tx.State.Now, tx.State.Now.Add(settle), 0
		tx.State.zoneKeys, tx.State.DNSIndex = append(slices.Clone(tx.State.zoneKeys), k), tx.Entry.Index
		tx.ID = tx.Entry.Index
		tx.DigestExtra = fmt.Appendf(tx.DigestExtra, "zone-key %s %s %s;", k.Zone, k.ID, k.Private)
		text := message.New("dnssec.ksk-added",
			"zone", k.Zone, "key", k.ID, "by", textutil.TruncateName(c.By), "wait_seconds", settle)
		if k.ZSK {
			text = message.New("dnssec.zsk-added",
				"zone", k.Zone, "key", k.ID, "by", textutil.TruncateName(c.By), "wait_seconds", settle)
		}
		tx.Emit(entry.Event{Kind: "zone-key", Severity: entry.SeverityWarn, Message: text})
	}
}

func (tx Tx) moveZoneKey(c AdvanceZoneKey) {
	at := tx.State.zoneKey(c.Zone, c.ID)
	if at < 0 {
		tx.Err = entry.Errorf(entry.CodeNotFound, "zone %s has no key %s. `witnessctl dns key list` shows its DNSSEC keys", c.Zone, c.ID)
		return
	}
	if tx.State.zoneKeys[at].OrphanedAt != 0 {
		tx.forgetZoneKeys(c)
		return
	}
	if c.Stage == KeyEnding || c.Stage == KeyLeaving || c.Stage == KeyIncoming || tx.State.IsDisablingDNSSEC(c.Zone) {
		tx.endZoneKeys(c)
		return
	}
	keys := slices.Clone(tx.State.zoneKeys)
	k := &keys[at]
	if tx.State.Now < k.Until {
		tx.Err = entry.Refusedf("dns.key-time", "DNSSEC key %s of zone %s must stay in stage %s for another %s. "+
			"Resolvers may have older records of the zone in their caches until then", k.ID, k.Zone, k.Stage, k.Until.Sub(tx.State.Now))
		return
	}
	var text message.Message
	switch {
	case c.Stage == KeyActive && k.Stage == KeyIncoming && k.ZSK:
		text = message.New("dnssec.zsk-active", "key", k.ID, "zone", k.Zone)
		retire(keys, k, tx.State.Now, zoneKeep)
	case c.Stage == KeyReady && k.Stage == KeyIncoming && !k.ZSK:
		text = message.New("dnssec.ksk-ready", "key", k.ID, "zone", k.Zone, "ds", k.DS)
	case c.Stage == KeyActive && k.Stage == KeyReady:
		text = message.New("dnssec.ksk-active", "zone", k.Zone, "key", k.ID, "by", textutil.TruncateName(c.By))
		retire(keys, k, tx.State.Now, dsTime(c))
	case c.Stage == "" && k.Stage == KeyLeaving && k.ZSK:
		text = message.New("dnssec.zsk-removed", "key", k.ID, "zone", k.Zone)
	case c.Stage == "" && k.Stage == KeyLeaving:
		text = message.New("dnssec.ksk-removed", "key", k.ID, "zone", k.Zone)
	default:
		tx.Err = entry.Errorf(entry.CodeConflict, "DNSSEC key %s of zone %s cannot move from stage %s to stage %q. Check the key with `witnessctl dns key list`", k.ID, k.Zone, k.Stage, c.Stage)
		return
	}
	k.Stage, k.Since, k.Until = c.Stage, tx.State.Now, 0
	if c.Stage == "" {
		keys = slices.Delete(keys, at, at+1)
	}
	tx.State.zoneKeys, tx.State.DNSIndex = keys, tx.Entry.Index
	tx.ID = tx.Entry.Index
	tx.Emit(entry.Event{Kind: "zone-key", Severity: entry.SeverityWarn, Message: text})
}

// retire lets the keys that next replaces leave after a time. One that signed everything until
// a zone signing key came stays as long as its last signatures may be anywhere.
func retire(keys []ZoneKey, next *ZoneKey, now entry.Time, after time.Duration) {
	until := now.Add(after)
	for _, k := range keys {
		if !next.ZSK && k.ZSK && k.Zone == next.Zone && k.Stage == KeyActive {
			until = max(until, k.Since.Add(zoneKeep))
		}
	}
	for i := range keys {
		if k := &keys[i]; k.ID != next.ID && k.Zone == next.Zone && k.ZSK == next.ZSK {
			k.Stage, k.Since, k.Until = KeyLeaving, now, until
		}
	}
}

// DueZoneKeySteps returns the steps that only time was missing for.
func (s *Zones) DueZoneKeySteps(now entry.Time) []AdvanceZoneKey {
	var out []AdvanceZoneKey
	for _, k := range s.zoneKeys {
		leaves := s.IsDisablingDNSSEC(k.Zone)
		switch {
		case k.OrphanedAt != 0:
			if now.Sub(k.OrphanedAt) >= OrphanedKeyRetention && !slices.ContainsFunc(out, func(m AdvanceZoneKey) bool { return m.Zone == k.Zone }) {
				out = append(out, AdvanceZoneKey{Zone: k.Zone, ID: k.ID})
			}
		case now < k.Until:
		case leaves && (k.ZSK || k.Stage != KeyLeaving || slices.ContainsFunc(out, func(m AdvanceZoneKey) bool { return m.Zone == k.Zone })):
		// all keys of the zone go with the first one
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
