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

func (a *API) orderZoneKey(ctx context.Context, in *zoneKeyInput) (api.ZoneKeysBody, error) {
	cmd, err := a.zoneKeyOrder(ctx, in)
	if err == nil {
		_, err = a.propose(ctx, cmd)
	}
	if err != nil {
		return api.ZoneKeysBody{}, err
	}
	return a.zoneKeys(ctx, a.b.State(), nil)
}

func (a *API) zoneKeyOrder(ctx context.Context, in *zoneKeyInput) (entry.Command, error) {
	by := sign(ctx, in.Body.By, "").by
	wait := 24 * time.Hour
	if in.Body.DSTTL != "" {
		var err error
		if wait, err = time.ParseDuration(in.Body.DSTTL); err != nil || wait < 0 {
			return nil, errorf(entry.CodeInvalid, "ds_ttl: %q must be a duration, such as 24h", in.Body.DSTTL)
		}
	}
	if !in.Body.DSPublished && in.Body.Disable == "" {
		if a.opts.NewZoneKey == nil {
			return nil, errorf(entry.CodeNotFound, noDNS)
		}
		order, err := a.opts.NewZoneKey(in.Zone, in.Body.ZSK)
		order.By = by
		return order, err
	}
	keys := a.b.State().ZoneKeys()
	at := slices.IndexFunc(keys, func(k zone.ZoneKey) bool {
		waits := k.Stage == zone.KeyReady || k.Stage == zone.KeyIncoming
		return !k.ZSK && k.Zone == zone.CanonicalName(in.Zone) && (waits || in.Body.Disable != "")
	})
	switch {
	case at < 0 && in.Body.Disable != "":
		return nil, errorf(entry.CodeNotFound, "the witnesses manage no DNSSEC key for zone %s", in.Zone)
	case in.Body.Disable == "start" && keys[at].OrphanedAt == 0 && a.b.State().IsDisablingDNSSEC(keys[at].Zone): // only the leader can say that it begins anew
		return nil, errorf(entry.CodeConflict, "DNSSEC is already being disabled for zone %s. See `witnessctl dns key list`",
			strings.TrimSuffix(keys[at].Zone, "."))
	case at < 0:
		return nil, errorf(entry.CodeConflict, "zone %s has no DNSSEC key that is waiting for its DS record in the parent zone. "+
			"Check `witnessctl dns key list`", in.Zone)
	}
	stage := map[string]string{"": zone.KeyActive, "start": zone.KeyEnding, "ds-withdrawn": zone.KeyLeaving, "cancel": zone.KeyIncoming}[in.Body.Disable]
	return zone.AdvanceZoneKey{Zone: keys[at].Zone, ID: keys[at].ID, Stage: stage, DSTTL: wait, By: by}, nil
}

func (a *API) zoneKeys(_ context.Context, s *witness.State, _ *ReadInput) (api.ZoneKeysBody, error) {
	out := api.ZoneKeysBody{Meta: a.meta(s), Keys: []api.ZoneKey{}}
	now := a.b.View().Now
	split := map[string]bool{}
	for _, k := range s.ZoneKeys() {
		split[k.Zone] = split[k.Zone] || k.ZSK && k.Stage == zone.KeyActive
	}
	for _, k := range s.ZoneKeys() {
		key := api.ZoneKey{Zone: k.Zone, ID: k.ID, Signs: "everything", DS: k.DS, Stage: k.Stage, SecondsLeft: max(0, k.Until.Sub(now)).Seconds()}
		if k.OrphanedAt != 0 {
			key.Stage, key.SecondsLeft = "idle", max(0, k.OrphanedAt.Add(zone.OrphanedKeyRetention).Sub(now)).Seconds()
		}
		switch {
		case k.ZSK:
			key.Signs, key.DS = "records", ""
		case split[k.Zone]:
			key.Signs = "keys"
		}
		out.Keys = append(out.Keys, key)
	}
	return out, nil
}
