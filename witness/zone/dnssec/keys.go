// Package dnssec looks after the keys of signed zones: it makes them, opens them for the DNS server, asks
// the parent zones whether they name them, and has signatures renewed in time.
//
// It signs nothing (package dnsfailover does), and the stages of a key are rules of the state machine.
// Start at [Keys]; its methods Reseal, PollParents and Resign are rows of the leader's loop.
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

// Sealer seals and opens texts with the data key of the witnesses.
type Sealer interface {
	SealText(place, plain string) (string, error)
	OpenText(place, text string) (string, error)
}

// KeyManager has the private keys of zones in hand, which the log has only sealed.
type KeyManager struct {
	Node        witness.Node
	Sealer      Sealer
	Parent      parent.Client
	HasFileKeys bool // there are keys in files too, whose signatures age as well
	Log         *slog.Logger

	asked map[string]time.Time     // of PollParents, by zone: when its parent was asked,
	ttl   map[string]time.Duration // and the longest TTL that its DS records had
}

func keyPlace(zone string) string { return "dns key of " + zone }

// create makes a sealed key; the private half is nowhere else.
func (z *KeyManager) create(name string, zsk bool) (zone.ZoneKey, error) {
	name = strings.ToLower(strings.TrimSuffix(name, ".")) + "."
	key, err := dnsfailover.NewSigningKey(name, !zsk)
	if err != nil {
		return zone.ZoneKey{}, err
	}
	ds, err := key.DS(name)
	if err != nil { // the key is new, so it is the name
		return zone.ZoneKey{}, entry.Errorf(entry.CodeInvalid, "%v", err)
	}
	fields := strings.Fields(ds) // name ttl class DS tag …
	sealed, err := z.Sealer.SealText(keyPlace(name), key.Private)
	if err != nil {
		return zone.ZoneKey{}, err
	}
	return zone.ZoneKey{Zone: name, ID: fields[4], ZSK: zsk, Private: sealed, DS: strings.Join(fields, " ")}, nil
}

// NewKeyCommand makes the entry that gives a zone a new key.
func (z *KeyManager) NewKeyCommand(name string, zsk bool) (zone.AddZoneKey, error) {
	key, err := z.create(name, zsk)
	if err != nil {
		return zone.AddZoneKey{}, err
	}
	keep, _ := longestTTL(z.Node.State(), key.Zone) // nobody has answers of a zone that is not served
	return zone.AddZoneKey{Key: key, MaxCacheTTL: keep}, nil
}

// SigningKeys returns the keys of a zone as they sign now. One that cannot be opened keeps the zone
// from being served by this witness: unsigned answers would be taken for forged.
func (z *KeyManager) SigningKeys(s *witness.State, name string) (keys []dnsfailover.SigningKey, err error) {
	leaves := s.IsDisablingDNSSEC(name)
	next := slices.ContainsFunc(s.ZoneKeys(), func(k zone.ZoneKey) bool { return k.Zone == name && k.Stage == zone.KeyReady })
	for _, k := range s.ZoneKeys() {
		if k.Zone != name {
			continue
		}
		private, fault := z.Sealer.OpenText(keyPlace(name), k.Private)
		if fault != nil {
			err = errors.Join(err, fmt.Errorf("cannot decrypt DNSSEC key %s of zone %s: %w", k.ID, name, fault))
		}
		key := dnsfailover.SigningKey{Private: private, SEP: !k.ZSK}
		if moving := k.Stage == zone.KeyIncoming || k.Stage == zone.KeyLeaving; k.ZSK {
			key.PublishOnly = moving
		} else {
			key.OmitCDS, key.DeleteDS = moving || next && k.Stage != zone.KeyReady, leaves
		}
		keys = append(keys, key)
	}
	return keys, err
}

// Reseal seals those keys anew that are not sealed with the present data key.
func (z *KeyManager) Reseal(_ context.Context, v witness.View, propose func(entry.Command)) {
	for _, k := range v.State.ZoneKeys() {
		if entry.SealedVersion(k.Private) == v.State.DataKeyVersion() {
			continue
		}
		private, err := z.Sealer.OpenText(keyPlace(k.Zone), k.Private)
		if err == nil {
			k.Private, err = z.Sealer.SealText(keyPlace(k.Zone), private)
		}
		if err != nil {
			z.Log.Warn("cannot re-encrypt a DNSSEC key after the encryption key for secrets was rotated", "err", err)
			return
		}
		propose(zone.AddZoneKey{Key: k, By: "the Raft leader"})
	}
}
