// Package dnssec manages the keys of signed zones. It creates keys, decrypts them for the DNS
// server, queries parent zones for their DS records, and renews signatures before they expire.
//
// Package dnsfailover does the signing, and package zone defines the stages of a key. Start reading
// at [KeyManager]. Its methods Reseal, PollParents and RefreshSignatures are jobs of the leader
// loop.
package dnssec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/dnsfailover"
	"github.com/quorate/quorate/dnsfailover/parent"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// Sealer encrypts and decrypts text with the data key, which the witnesses share to protect
// secrets. The first argument is the scope that the encrypted text is bound to.
type Sealer interface {
	SealText(place, plain string) (string, error)
	OpenText(place, text string) (string, error)
}

// KeyManager creates and decrypts the private DNSSEC keys, which the Raft log stores only in
// encrypted form.
type KeyManager struct {
	Node   witness.Node
	Sealer Sealer
	Parent parent.Client
	// HasFileKeys is true if some keys come from files. Their signatures must be renewed too.
	HasFileKeys bool
	Log         *slog.Logger

	// lastPolled records, by zone, when PollParents last queried the parent zone.
	lastPolled map[string]time.Time
	// longestDSTTL records, by zone, the longest TTL that was seen on its DS records.
	longestDSTTL map[string]time.Duration
}

// secretScope returns the scope that the encrypted private keys of a zone are bound to.
func secretScope(zone string) string { return "dns key of " + zone }

// generateKey creates a key for a zone: a zone-signing key if zsk is true, and otherwise a
// key-signing key. The result holds the only copy of the private key, in encrypted form.
func (z *KeyManager) generateKey(name string, zsk bool) (zone.ZoneKey, error) {
	name = strings.ToLower(strings.TrimSuffix(name, ".")) + "."
	key, err := dnsfailover.NewSigningKey(name, !zsk)
	if err != nil {
		return zone.ZoneKey{}, err
	}
	ds, err := key.DS(name)
	if err != nil { // The key was just generated, so the zone name must be invalid.
		return zone.ZoneKey{}, entry.Errorf(entry.CodeInvalid, "%v", err)
	}
	fields := strings.Fields(ds) // The fields are the name, the TTL, the class, "DS", the key tag and so on.
	sealed, err := z.Sealer.SealText(secretScope(name), key.Private)
	if err != nil {
		return zone.ZoneKey{}, err
	}
	return zone.ZoneKey{Zone: name, ID: fields[4], ZSK: zsk, Private: sealed, DS: strings.Join(fields, " ")}, nil
}

// NewKeyCommand generates a key and returns the command that adds it to a zone. The key is a
// zone-signing key if zsk is true. An invalid zone name gives an error with entry.CodeInvalid.
func (z *KeyManager) NewKeyCommand(name string, zsk bool) (zone.AddZoneKey, error) {
	key, err := z.generateKey(name, zsk)
	if err != nil {
		return zone.AddZoneKey{}, err
	}
	// If the zone is not served, no resolver has cached its answers.
	maxCacheTTL, _ := longestTTL(z.Node.State(), key.Zone)
	return zone.AddZoneKey{Key: key, MaxCacheTTL: maxCacheTTL}, nil
}

// SigningKeys returns the decrypted keys of a zone, each with the flags for its current stage. It
// returns an error if a key cannot be decrypted. That key keeps this witness from serving the zone,
// because resolvers would reject unsigned answers as forged.
//
// A zone-signing key (ZSK) that is incoming or leaving is published but does not sign. A
// key-signing key always signs, and its stage decides whether the CDS records ask the parent zone
// for its DS record. A ready key is one whose DS record should now be added there.
func (z *KeyManager) SigningKeys(s *witness.State, name string) (keys []dnsfailover.SigningKey, err error) {
	isDisabling := s.IsDisablingDNSSEC(name)
	isReadyKey := func(k zone.ZoneKey) bool { return k.Zone == name && k.Stage == zone.KeyReady }
	hasReadyKey := slices.ContainsFunc(s.ZoneKeys(), isReadyKey)
	for _, k := range s.ZoneKeys() {
		if k.Zone != name {
			continue
		}
		private, openErr := z.Sealer.OpenText(secretScope(name), k.Private)
		if openErr != nil {
			err = errors.Join(err, fmt.Errorf("DNSSEC key %s of zone %s: %w", k.ID, name, openErr))
		}
		key := dnsfailover.SigningKey{Private: private, SEP: !k.ZSK}
		isInTransition := k.Stage == zone.KeyIncoming || k.Stage == zone.KeyLeaving
		if k.ZSK {
			key.PublishOnly = isInTransition
		} else {
			// During a rollover, the CDS records ask the parent zone for the new key only.
			isBeingReplaced := hasReadyKey && k.Stage != zone.KeyReady
			key.OmitCDS = isInTransition || isBeingReplaced
			key.DeleteDS = isDisabling
		}
		keys = append(keys, key)
	}
	return keys, err
}

// Reseal proposes a re-encrypted copy of each key that is not encrypted with the current data key.
// It logs the first failure and stops there. An old data key cannot be dropped after a rotation
// until no DNSSEC key is encrypted with it.
func (z *KeyManager) Reseal(_ context.Context, v witness.View, propose func(entry.Command)) {
	for _, k := range v.State.ZoneKeys() {
		if entry.SealedVersion(k.Private) == v.State.DataKeyVersion() {
			continue
		}
		private, err := z.Sealer.OpenText(secretScope(k.Zone), k.Private)
		if err == nil {
			k.Private, err = z.Sealer.SealText(secretScope(k.Zone), private)
		}
		if err != nil {
			z.Log.Warn("cannot re-encrypt a DNSSEC key after the encryption key for secrets was rotated", "err", err)
			return
		}
		propose(zone.AddZoneKey{Key: k, By: "the Raft leader"})
	}
}
