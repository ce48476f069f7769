package httpapi

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

type zoneKeyInput struct {
	Zone string `path:"zone" maxLength:"255"`
	Body api.ZoneKeyRequest
}

// updateZoneKey creates a DNSSEC key or advances one to its next stage, and returns all keys.
func (a *API) updateZoneKey(ctx context.Context, in *zoneKeyInput) (api.ZoneKeysBody, error) {
	cmd, err := a.buildZoneKeyCommand(ctx, in)
	if err == nil {
		_, err = a.propose(ctx, cmd)
	}
	if err != nil {
		return api.ZoneKeysBody{}, err
	}
	return a.listZoneKeys(ctx, a.backend.State(), nil)
}

// buildZoneKeyCommand translates a DNSSEC request into a command. By default, the command adds a
// new key. If the request confirms that the DS record is published, it activates the key-signing
// key that waits for that record.
//
// If the request is a step in disabling DNSSEC, the command moves the zone's key-signing key to the
// stage for that step:
//
//   - "start" leads to KeyEnding, in which the parent zone must delete its DS records.
//   - "ds-withdrawn" leads to KeyLeaving, in which the key stays published while resolvers may
//     still cache the DS record.
//   - "cancel" leads back to KeyIncoming, in which the key is published and signs.
func (a *API) buildZoneKeyCommand(ctx context.Context, in *zoneKeyInput) (entry.Command, error) {
	by := resolveAuthor(ctx, in.Body.By, "").by
	dsTTL := 24 * time.Hour
	if in.Body.DSTTL != "" {
		var err error
		if dsTTL, err = time.ParseDuration(in.Body.DSTTL); err != nil || dsTTL < 0 {
			return nil, errorf(entry.CodeInvalid, "ds_ttl: %q must be a duration, such as 24h", in.Body.DSTTL)
		}
	}
	if !in.Body.DSPublished && in.Body.Disable == "" {
		if a.opts.NewZoneKey == nil {
			return nil, errorf(entry.CodeNotFound, dnsDisabledMessage)
		}
		cmd, err := a.opts.NewZoneKey(in.Zone, in.Body.ZSK)
		cmd.By = by
		return cmd, err
	}
	keys := a.backend.State().ZoneKeys()
	at := slices.IndexFunc(keys, func(k zone.ZoneKey) bool {
		if k.ZSK || k.Zone != zone.CanonicalName(in.Zone) {
			return false
		}
		awaitsDS := k.Stage == zone.KeyReady || k.Stage == zone.KeyIncoming
		return awaitsDS || in.Body.Disable != ""
	})
	switch {
	case at < 0 && in.Body.Disable != "":
		return nil, errorf(entry.CodeNotFound, "the witnesses manage no DNSSEC key for zone %s",
			strings.TrimSuffix(in.Zone, "."))
	case in.Body.Disable == "start" && keys[at].OrphanedAt == 0 && a.backend.State().IsDisablingDNSSEC(keys[at].Zone):
		// Only the Raft leader may restart the process of disabling DNSSEC. The key of a zone that
		// is no longer configured (OrphanedAt is not 0) is exempt, because "start" then deletes it.
		return nil, errorf(entry.CodeConflict,
			"DNSSEC is already being disabled for zone %s. See `witnessctl dns key list`",
			strings.TrimSuffix(keys[at].Zone, "."))
	case at < 0:
		return nil, errorf(entry.CodeConflict,
			"zone %s has no DNSSEC key that is waiting for a DS record. There is nothing to confirm. "+
				"To see the keys, run `witnessctl dns key list`", strings.TrimSuffix(in.Zone, "."))
	}
	stage := map[string]string{
		"":             zone.KeyActive,
		"start":        zone.KeyEnding,
		"ds-withdrawn": zone.KeyLeaving,
		"cancel":       zone.KeyIncoming,
	}[in.Body.Disable]
	return zone.AdvanceZoneKey{Zone: keys[at].Zone, ID: keys[at].ID, Stage: stage, DSTTL: dsTTL, By: by}, nil
}

// listZoneKeys returns the DNSSEC keys with their stages, and what each key signs. A key-signing
// key signs everything unless its zone has an active zone-signing key (ZSK). The key of a zone that
// is no longer configured is shown as idle, with the time until its deletion.
func (a *API) listZoneKeys(_ context.Context, s *witness.State, _ *ReadInput) (api.ZoneKeysBody, error) {
	out := api.ZoneKeysBody{Meta: a.metaOf(s), Keys: []api.ZoneKey{}}
	now := a.backend.View().Now
	hasActiveZSK := map[string]bool{}
	for _, k := range s.ZoneKeys() {
		hasActiveZSK[k.Zone] = hasActiveZSK[k.Zone] || k.ZSK && k.Stage == zone.KeyActive
	}
	for _, k := range s.ZoneKeys() {
		key := api.ZoneKey{
			Zone:        k.Zone,
			ID:          k.ID,
			Signs:       "everything",
			DS:          k.DS,
			Stage:       k.Stage,
			SecondsLeft: max(0, k.Until.Sub(now)).Seconds(),
		}
		if k.OrphanedAt != 0 {
			key.Stage, key.SecondsLeft = "idle", max(0, k.OrphanedAt.Add(zone.OrphanedKeyRetention).Sub(now)).Seconds()
		}
		switch {
		case k.ZSK:
			key.Signs, key.DS = "records", ""
		case hasActiveZSK[k.Zone]:
			key.Signs = "keys"
		}
		out.Keys = append(out.Keys, key)
	}
	return out, nil
}
