package httpapi

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/zone"
)

const dnsDisabledMessage = "the DNS server is not enabled on this witness. " +
	"To enable it, set `dns.listen` in witnessd.yaml"

// listZones returns the configured DNS zones. Only a caller who may read everything gets their
// records.
func (a *API) listZones(ctx context.Context, s *witness.State, _ *ReadInput) (adminapi.ZonesBody, error) {
	zones := cloneNonNil(s.Config.Zones)
	if !a.newReadFilter(ctx, s)("", "") { // Over DNS, the transfer of a whole zone requires a key too.
		for i := range zones {
			zones[i].Records = ""
		}
	}
	return adminapi.ZonesBody{DNSIndex: s.DNSIndex, Zones: zones}, nil
}

type zoneInput struct {
	Zone string `path:"zone" maxLength:"255"`
}

// showZone returns a zone as this witness serves it, in RFC 1035 format. The name is compared
// without regard to case or a final dot.
func (a *API) showZone(_ context.Context, in *zoneInput) (*file, error) {
	same := func(z zone.ZoneSpec) bool {
		return strings.EqualFold(strings.TrimSuffix(z.Name, "."), strings.TrimSuffix(in.Zone, "."))
	}
	if a.opts.ZoneFile == nil || !slices.ContainsFunc(a.backend.State().Config.Zones, same) {
		return nil, errorf(entry.CodeNotFound, "there is no zone %q. List the zones with `witnessctl dns show`",
			in.Zone)
	}
	text, err := a.opts.ZoneFile(in.Zone)
	if err != nil {
		return nil, fmt.Errorf("cannot show zone %s: %w", in.Zone, err)
	}
	return &file{"text/plain; charset=utf-8", []byte(text)}, nil
}

// listExternalRecords returns the records that the witnesses manage at external DNS providers, for
// the clusters that the caller may read.
func (a *API) listExternalRecords(
	ctx context.Context, s *witness.State, _ *ReadInput,
) (adminapi.ExternalRecordsBody, error) {
	out, canRead := adminapi.ExternalRecordsBody{Records: []adminapi.ExternalRecord{}}, a.newReadFilter(ctx, s)
	for _, f := range s.ExternalRecords() {
		if canRead(f.Spec.Cluster, "") {
			out.Records = append(out.Records, adminapi.ExternalRecord{
				ExternalSpec: *f.Spec,
				Values:       cloneNonNil(f.Values),
				Done:         f.Written,
				Index:        f.Index,
				Reason:       f.Reason,
			})
		}
	}
	return out, nil
}

type traceInput struct {
	Name   string `query:"name" required:"true" maxLength:"255"`
	Type   string `query:"type" default:"A" maxLength:"20"`
	Client string `query:"client" maxLength:"64" doc:"IP address of the DNS client. It matters only for names whose response depends on the client's address"`
}

// traceDNSName explains how this witness would answer a DNS query, optionally for a given client
// address.
func (a *API) traceDNSName(_ context.Context, in *traceInput) (api.DNSTrace, error) {
	client, err := netip.ParseAddr(in.Client)
	if err != nil && in.Client != "" {
		return api.DNSTrace{}, errorf(entry.CodeInvalid, "client: %q is not an IP address", in.Client)
	}
	t, err := a.opts.TraceDNS(in.Name, in.Type, client)
	if err != nil {
		return api.DNSTrace{}, errorf(entry.CodeInvalid, "%v", err)
	}
	return *t, nil
}

// listDNSPropagation returns the resolvers that have fetched recently changed records from this
// witness.
func (a *API) listDNSPropagation(context.Context, *struct{}) (api.DNSPropagationsBody, error) {
	return api.DNSPropagationsBody{Changes: a.opts.DNSPropagation()}, nil
}
