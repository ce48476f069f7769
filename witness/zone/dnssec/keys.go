// Package dnssec looks after the keys of signed zones: it makes them, opens them for the DNS server, asks
// the parent zones whether they name them, and has signatures renewed in time.
//
// It signs nothing (package dnsfailover does), and the stages of a key are rules of the state machine.
// Start at [Keys]; its methods Reseal, AskParents and Resign are rows of the leader's loop.
package dnssec

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"quorate/dnsfailover"
	"quorate/dnsfailover/parent"
	"quorate/witness"
)

// Sealer seals and opens texts with the data key of the witnesses.
type Sealer interface {
	SealText(place, plain string) (string, error)
	OpenText(place, text string) (string, error)
}

// Keys has the private keys of zones in hand, which the log has only sealed.
type Keys struct {
	Node    witness.Node
	Sealer  Sealer
	Parent  parent.Asker
	InFiles bool // there are keys in files too, whose signatures age as well
	Log     *slog.Logger

	asked map[string]time.Time     // of AskParents, by zone: when its parent was asked,
	ttl   map[string]time.Duration // and the longest TTL that its DS records had
}

func keyPlace(zone string) string { return "dns key of " + zone }

// create makes a sealed key; the private half is nowhere else.
func (z *Keys) create(zone string, zsk bool) (witness.ZoneKey, error) {
	zone = strings.ToLower(strings.TrimSuffix(zone, ".")) + "."
	key, err := dnsfailover.NewSigningKey(zone, !zsk)
	if err != nil {
		return witness.ZoneKey{}, err
	}
	ds, err := key.DS(zone)
	if err != nil {
		return witness.ZoneKey{}, err
	}
	fields := strings.Fields(ds) // name ttl class DS tag …
	sealed, err := z.Sealer.SealText(keyPlace(zone), key.Private)
	if err != nil {
		return witness.ZoneKey{}, err
	}
	return witness.ZoneKey{Zone: zone, ID: fields[4], ZSK: zsk, Private: sealed, DS: strings.Join(fields, " ")}, nil
}

// Order makes the entry that gives a zone a new key.
func (z *Keys) Order(zone string, zsk bool) (witness.AddZoneKey, error) {
	key, err := z.create(zone, zsk)
	if err != nil {
		return witness.AddZoneKey{}, err
	}
	keep, _ := longestTTL(z.Node.State(), key.Zone) // nobody has answers of a zone that is not served
	return witness.AddZoneKey{Key: key, Keep: keep}, nil
}

// Open returns the keys of a zone as they sign now. One that cannot be opened keeps the zone
// from being served by this witness: unsigned answers would be taken for forged.
func (z *Keys) Open(s *witness.State, zone string) (keys []dnsfailover.SigningKey, err error) {
	leaves := s.LeavesDNSSEC(zone)
	next := slices.ContainsFunc(s.ZoneKeys(), func(k witness.ZoneKey) bool { return k.Zone == zone && k.Stage == witness.KeyReady })
	for _, k := range s.ZoneKeys() {
		if k.Zone != zone {
			continue
		}
		private, fault := z.Sealer.OpenText(keyPlace(zone), k.Private)
		if fault != nil {
			err = errors.Join(err, fmt.Errorf("key %s of zone %s: %w", k.ID, zone, fault))
		}
		key := dnsfailover.SigningKey{Private: private, SEP: !k.ZSK}
		if moving := k.Stage == witness.KeyIncoming || k.Stage == witness.KeyLeaving; k.ZSK {
			key.Published = moving
		} else {
			key.Unnamed, key.Ending = moving || next && k.Stage != witness.KeyReady, leaves
		}
		keys = append(keys, key)
	}
	return keys, err
}

// Reseal seals those keys anew that are not sealed with the present data key.
func (z *Keys) Reseal(_ context.Context, v witness.View, propose func(witness.Command)) {
	for _, k := range v.State.ZoneKeys() {
		if witness.SealedVersion(k.Private) == v.State.KeyVersion() {
			continue
		}
		private, err := z.Sealer.OpenText(keyPlace(k.Zone), k.Private)
		if err == nil {
			k.Private, err = z.Sealer.SealText(keyPlace(k.Zone), private)
		}
		if err != nil {
			z.Log.Warn("the keys of DNS zones need attention", "err", err)
			return
		}
		propose(witness.AddZoneKey{Key: k, By: "the leader"})
	}
}
