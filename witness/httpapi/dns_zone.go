package httpapi

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

// ZonesBody has the zones as they are declared.
type ZonesBody struct {
	api.Meta
	Serial uint64          `json:"dns_index" doc:"log index of the last change of an answer"`
	Zones  []zone.ZoneSpec `json:"zones"`
}

const noDNS = "this witness serves no DNS"

func (a *API) listZones(ctx context.Context, s *witness.State, _ *ReadInput) (ZonesBody, error) {
	zones := list(s.Config.Zones)
	if !a.sees(ctx, s)("", "") { // over DNS a whole zone takes a key too
		for i := range zones {
			zones[i].Records = ""
		}
	}
	return ZonesBody{Serial: s.DNSIndex, Zones: zones}, nil
}

type zoneInput struct {
	Zone string `path:"zone" maxLength:"255"`
}

func (a *API) showZone(_ context.Context, in *zoneInput) (*file, error) {
	same := func(z zone.ZoneSpec) bool {
		return strings.EqualFold(strings.TrimSuffix(z.Name, "."), strings.TrimSuffix(in.Zone, "."))
	}
	if a.opts.Zone == nil || !slices.ContainsFunc(a.b.State().Config.Zones, same) {
		return nil, errorf(entry.CodeNotFound, "there is no zone %q; `witnessctl dns show` lists them", in.Zone)
	}
	text, err := a.opts.Zone(in.Zone)
	if err != nil {
		return nil, fmt.Errorf("show zone %s: %w", in.Zone, err)
	}
	return &file{"text/plain; charset=utf-8", []byte(text)}, nil
}

// ExternalRecord is a name in a zone of another name server.
type ExternalRecord struct {
	zone.ExternalSpec
	Values []string `json:"values" doc:"addresses that it shall have"`
	Done   bool     `json:"done" doc:"they were written, and read back"`
	Index  uint64   `json:"index" doc:"log index of the plan"`
	Reason string   `json:"reason,omitempty" doc:"why not, as last tried"`
}

// ExternalRecordsBody has all external records.
type ExternalRecordsBody struct {
	api.Meta
	Names []ExternalRecord `json:"names"`
}

func (a *API) listExternal(ctx context.Context, s *witness.State, _ *ReadInput) (ExternalRecordsBody, error) {
	out, sees := ExternalRecordsBody{Names: []ExternalRecord{}}, a.sees(ctx, s)
	for _, f := range s.ExternalRecords() {
		if sees(f.Spec.Cluster, "") {
			out.Names = append(out.Names, ExternalRecord{*f.Spec, list(f.Values), f.Done, f.Index, f.Reason})
		}
	}
	return out, nil
}

// Trace tells how this witness answers a DNS question, and why.
type Trace struct {
	api.Meta
	Question  string      `json:"question"`
	Rcode     string      `json:"rcode"`
	Answer    []string    `json:"answer"`
	Authority []string    `json:"authority"`
	Notice    string      `json:"notice,omitempty" doc:"extended error that the answer carries (RFC 8914)"`
	View      uint64      `json:"view" doc:"log index of the last change of an answer"`
	Steps     []TraceStep `json:"steps" doc:"one for each name on the way"`
}

// TraceStep is one name on the way to an answer.
type TraceStep struct {
	Name  string `json:"name"`
	Zone  string `json:"zone,omitempty"`
	How   string `json:"how" doc:"where its records come from"`
	Why   string `json:"why,omitempty" doc:"the decision behind them"`
	Entry uint64 `json:"entry,omitempty" doc:"log index of that decision"`
}

type traceInput struct {
	Name   string `query:"name" required:"true" maxLength:"255"`
	Type   string `query:"type" default:"A" maxLength:"20"`
	Client string `query:"client" maxLength:"64" doc:"address for which it is asked, where answers differ by client"`
}

func (a *API) trace(_ context.Context, in *traceInput) (Trace, error) {
	client, err := netip.ParseAddr(in.Client)
	if err != nil && in.Client != "" {
		return Trace{}, errorf(entry.CodeInvalid, "client: %q is not an IP address", in.Client)
	}
	t, err := a.opts.Trace(in.Name, in.Type, client)
	if err != nil {
		return Trace{}, errorf(entry.CodeInvalid, "%v", err)
	}
	return *t, nil
}

// Spread is one change of a DNS answer and who has fetched the new one from this witness.
type Spread struct {
	Name      string    `json:"name"`
	Index     uint64    `json:"index" doc:"log index of the change"`
	Time      time.Time `json:"time"`
	TTL       uint32    `json:"ttl" doc:"seconds for which resolvers may keep the answer before"`
	Resolvers []Fetch   `json:"resolvers"`
	More      int       `json:"more,omitempty" doc:"resolvers that there was no room for"`
}

// Fetch is the first question of a resolver after a change.
type Fetch struct {
	Resolver string  `json:"resolver"`
	After    float64 `json:"after" doc:"seconds after the change"`
}

// SpreadsBody are the latest changes, newest first.
type SpreadsBody struct {
	api.Meta
	Changes []Spread `json:"changes"`
}

func (a *API) propagation(context.Context, *struct{}) (SpreadsBody, error) {
	return SpreadsBody{Changes: a.opts.Propagation()}, nil
}
