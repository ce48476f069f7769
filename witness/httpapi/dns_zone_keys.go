package httpapi

import (
	"context"
	"slices"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// ZoneKey is a key of a DNS zone without its private half.
type ZoneKey struct {
	Zone  string  `json:"zone"`
	ID    string  `json:"id" doc:"key tag"`
	Signs string  `json:"signs" enum:"everything,keys,records" doc:"keys: a key signing key; records: a zone signing key"`
	DS    string  `json:"ds,omitempty" doc:"record for the parent zone; a zone signing key has none"`
	Stage string  `json:"stage" enum:"incoming,ready,active,leaving,ending,idle" doc:"ending: the zone leaves DNSSEC when its parent has no DS record any more; idle: the zone is declared no more"`
	Rest  float64 `json:"rest,omitempty" doc:"seconds before it can go on to the next stage"`
}

// ZoneKeysBody are the keys of all zones.
type ZoneKeysBody struct {
	api.Meta
	Keys []ZoneKey `json:"keys"`
}

// ZoneKeyOrder makes a key, says that the parent zone names it, or lets the zone leave DNSSEC.
type ZoneKeyOrder struct {
	ZSK    bool   `json:"zsk,omitempty" doc:"the new key is a zone signing key"`
	Seen   bool   `json:"seen,omitempty" doc:"the DS record of the newest key stands in the parent zone; without it, a new key is made"`
	Leave  string `json:"leave,omitempty" enum:"begin,ds-gone,back" doc:"the zone shall be signed no more: begin; the parent zone has no DS record for it any more; it stays signed after all"`
	DSTime string `json:"ds_ttl,omitempty" doc:"how long resolvers may keep the old DS record; default 24h"`
	By     string `json:"by,omitempty" doc:"the person or program that asks; a principal stands by its own name"`
}

type zoneKeyInput struct {
	Zone string `path:"zone" maxLength:"255"`
	Body ZoneKeyOrder
}

func (a *API) orderZoneKey(ctx context.Context, in *zoneKeyInput) (ZoneKeysBody, error) {
	cmd, err := a.zoneKeyOrder(ctx, in)
	if err == nil {
		_, err = a.propose(ctx, cmd)
	}
	if err != nil {
		return ZoneKeysBody{}, err
	}
	return a.zoneKeys(ctx, a.b.State(), nil)
}

func (a *API) zoneKeyOrder(ctx context.Context, in *zoneKeyInput) (entry.Command, error) {
	by := sign(ctx, in.Body.By, "").by
	wait := 24 * time.Hour
	if in.Body.DSTime != "" {
		var err error
		if wait, err = time.ParseDuration(in.Body.DSTime); err != nil || wait < 0 {
			return nil, errorf(entry.CodeInvalid, "ds_ttl: %q is not a time such as 24h", in.Body.DSTime)
		}
	}
	if !in.Body.Seen && in.Body.Leave == "" {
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
		return !k.ZSK && k.Zone == zone.ZoneName(in.Zone) && (waits || in.Body.Leave != "")
	})
	switch {
	case at < 0 && in.Body.Leave != "":
		return nil, errorf(entry.CodeNotFound, "the witnesses keep no key for zone %s", in.Zone)
	case in.Body.Leave == "begin" && keys[at].Idle == 0 && a.b.State().LeavesDNSSEC(keys[at].Zone): // only the leader can say that it begins anew
		return nil, errorf(entry.CodeConflict, "zone %s leaves DNSSEC already: see `witnessctl dns key list`", keys[at].Zone)
	case at < 0:
		return nil, errorf(entry.CodeConflict, "zone %s has no key that waits for its DS record", in.Zone)
	}
	stage := map[string]string{"": zone.KeyActive, "begin": zone.KeyEnding, "ds-gone": zone.KeyLeaving, "back": zone.KeyIncoming}[in.Body.Leave]
	return zone.MoveZoneKey{Zone: keys[at].Zone, ID: keys[at].ID, Stage: stage, DSTime: wait, By: by}, nil
}

func (a *API) zoneKeys(_ context.Context, s *witness.State, _ *ReadInput) (ZoneKeysBody, error) {
	out := ZoneKeysBody{Meta: a.meta(s), Keys: []ZoneKey{}}
	now := a.b.View().Now
	split := map[string]bool{}
	for _, k := range s.ZoneKeys() {
		split[k.Zone] = split[k.Zone] || k.ZSK && k.Stage == zone.KeyActive
	}
	for _, k := range s.ZoneKeys() {
		key := ZoneKey{Zone: k.Zone, ID: k.ID, Signs: "everything", DS: k.DS, Stage: k.Stage, Rest: max(0, k.Until.Sub(now)).Seconds()}
		if k.Idle != 0 {
			key.Stage, key.Rest = "idle", max(0, k.Idle.Add(zone.IdleKeyTime).Sub(now)).Seconds()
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
