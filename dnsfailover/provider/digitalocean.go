package provider

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/libdns/libdns"
)

// digitalOcean speaks the API of https://docs.digitalocean.com/reference/api/ as a module of libdns.
type digitalOcean struct{ *api }

func openDigitalOcean(o *options) Provider {
	const token = "an API token with the scopes domain:read, create, update and delete"
	return Plain(digitalOcean{o.bearer("DigitalOcean", "https://api.digitalocean.com", token, textAt("message"))})
}

type oceanRecord struct {
	ID   int    `json:"id,omitempty"`
	Type string `json:"type"`
	Name string `json:"name"`
	Data string `json:"data"`
	TTL  int    `json:"ttl"`
}

func (p digitalOcean) path(zone string) string {
	return "/v2/domains/" + strings.TrimSuffix(zone, ".") + "/records"
}

// GetRecords implements libdns.RecordGetter.
func (p digitalOcean) GetRecords(ctx context.Context, zone string) ([]libdns.Record, error) {
	var out []libdns.Record
	for page, seen := 1, 0; page <= maxPages; page++ {
		var answer struct {
			Records []oceanRecord `json:"domain_records"`
			Meta    struct {
				Total int `json:"total"`
			} `json:"meta"`
		}
		if err := p.exchange(ctx, "GET", fmt.Sprintf("%s?per_page=200&page=%d", p.path(zone), page), nil, &answer); err != nil {
			return nil, err
		}
		for _, r := range answer.Records {
			out = append(out, record(r.Name, r.Type, r.Data, r.TTL, r.ID))
		}
		if seen += len(answer.Records); len(answer.Records) == 0 || seen >= answer.Meta.Total {
			break
		}
	}
	return out, nil
}

func oceanRecordOf(r libdns.Record) oceanRecord {
	rr := r.RR()
	return oceanRecord{Type: rr.Type, Name: rr.Name, Data: rr.Data, TTL: ttlOr(rr.TTL, usualTTL)}
}

// AppendRecords implements libdns.RecordAppender.
func (p digitalOcean) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	for i, r := range records {
		if err := p.exchange(ctx, "POST", p.path(zone), oceanRecordOf(r), nil); err != nil {
			return records[:i], err
		}
	}
	return records, nil
}

// SetRecords implements libdns.RecordSetter. It adds before it takes away, or resolvers would learn
// for long that there is nothing.
func (p digitalOcean) SetRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	all, err := p.GetRecords(ctx, zone)
	if err != nil {
		return nil, err
	}
	sets := setsOf(records)
	there := only(all, func(r libdns.Record) bool { return has(sets, setOf(r)) })
	for _, r := range records {
		next := oceanRecordOf(r)
		at := slices.IndexFunc(there, func(o libdns.Record) bool { return o.RR().Type == next.Type && o.RR().Data == next.Data })
		switch {
		case at < 0:
			_, err = p.AppendRecords(ctx, zone, []libdns.Record{r})
		case ttlOr(there[at].RR().TTL, 0) != next.TTL:
			err = p.exchange(ctx, "PUT", fmt.Sprintf("%s/%v", p.path(zone), dataOf(there[at])), next, nil)
		}
		if err != nil {
			return nil, err
		}
		if at >= 0 {
			there = slices.Delete(there, at, at+1)
		}
	}
	_, err = p.DeleteRecords(ctx, zone, there)
	return records, err
}

// DeleteRecords implements libdns.RecordDeleter, for records that GetRecords has returned.
func (p digitalOcean) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return deleteEach(records, func(r libdns.Record) error {
		return p.exchange(ctx, "DELETE", fmt.Sprintf("%s/%v", p.path(zone), dataOf(r)), nil, nil)
	})
}
