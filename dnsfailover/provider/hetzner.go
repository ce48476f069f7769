package provider

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"time"

	"github.com/libdns/libdns"
)

// hetzner speaks the API of https://docs.hetzner.cloud/reference/cloud#zone-rrsets as a module of libdns.
type hetzner struct{ *api }

// hetznerTTL is the least that it takes.
const hetznerTTL = time.Minute

func openHetzner(o *options) Provider {
	const token = "an API token of the project that has the zone, to read and write"
	return Plain(hetzner{o.bearer("Hetzner", "https://api.hetzner.cloud/v1", token, textAt("error.code", "error.message"))})
}

type (
	hetznerValue struct {
		Value string `json:"value"`
	}
	hetznerSet struct {
		Name    string         `json:"name,omitempty"`
		Type    string         `json:"type,omitempty"`
		TTL     int            `json:"ttl,omitempty"` // none: that of the zone
		Records []hetznerValue `json:"records,omitempty"`
	}
	hetznerAction struct {
		ID     int64  `json:"id"`
		Status string `json:"status"`
		Error  struct {
			Message string `json:"message"`
		} `json:"error"`
	}
)

func (p hetzner) path(zone string) string {
	return "/zones/" + strings.TrimSuffix(zone, ".") + "/rrsets"
}

func (p hetzner) sets(ctx context.Context, zone string, query url.Values) ([]hetznerSet, error) {
	var out []hetznerSet
	query.Set("per_page", "100")
	for page := 1; page > 0 && page <= maxPages; {
		query.Set("page", fmt.Sprint(page))
		var answer struct {
			Sets []hetznerSet `json:"rrsets"`
			Meta struct {
				Pagination struct {
					Next int `json:"next_page"`
				} `json:"pagination"`
			} `json:"meta"`
		}
		if err := p.exchange(ctx, "GET", p.path(zone)+"?"+query.Encode(), nil, &answer); err != nil {
			return nil, err
		}
		out = append(out, answer.Sets...)
		page = answer.Meta.Pagination.Next
	}
	return out, nil
}

// act starts an action and waits until it has succeeded.
func (p hetzner) act(ctx context.Context, path string, in any) error {
	var answer struct {
		Action hetznerAction `json:"action"`
	}
	err := p.exchange(ctx, "POST", path, in, &answer)
	for pause := 50 * time.Millisecond; err == nil && answer.Action.Status == "running"; pause *= 2 {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return p.failed("an action takes too long: %v", ctx.Err())
		}
		err = p.exchange(ctx, "GET", fmt.Sprintf("/actions/%d", answer.Action.ID), nil, &answer)
	}
	if err == nil && answer.Action.Status != "success" {
		return p.failed("an action ends with %s: %s", answer.Action.Status, answer.Action.Error.Message)
	}
	return err
}

// GetRecords implements libdns.RecordGetter.
func (p hetzner) GetRecords(ctx context.Context, zone string) ([]libdns.Record, error) {
	var out []libdns.Record
	found, err := p.sets(ctx, zone, url.Values{})
	for _, s := range found {
		for _, r := range s.Records {
			out = append(out, record(s.Name, s.Type, r.Value, s.TTL, nil))
		}
	}
	return out, err
}

func hetznerValues(s set) (out []hetznerValue) {
	for _, value := range s.values {
		out = append(out, hetznerValue{quoted(s.typ, value)})
	}
	return out
}

// AppendRecords implements libdns.RecordAppender.
func (p hetzner) AppendRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return records, p.put(ctx, zone, records, "add_records")
}

// SetRecords implements libdns.RecordSetter.
func (p hetzner) SetRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return records, p.put(ctx, zone, records, "set_records")
}

// put makes sets, or changes those that are there by an action. A set has one TTL, which becomes that of
// the new records.
func (p hetzner) put(ctx context.Context, zone string, records []libdns.Record, action string) error {
	for _, s := range setsOf(records) {
		ttl := ttlOr(s.ttl, hetznerTTL)
		there, err := p.sets(ctx, zone, url.Values{"name": {s.name}, "type": {s.typ}})
		actions := p.path(zone) + "/" + s.name + "/" + s.typ + "/actions/"
		switch {
		case err != nil:
		case len(there) == 0:
			err = p.act(ctx, p.path(zone), hetznerSet{Name: s.name, Type: s.typ, TTL: ttl, Records: hetznerValues(s)})
		default:
			if there[0].TTL != ttl {
				err = p.act(ctx, actions+"change_ttl", hetznerSet{TTL: ttl})
			}
			if err == nil {
				err = p.act(ctx, actions+action, hetznerSet{Records: hetznerValues(s)})
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// DeleteRecords implements libdns.RecordDeleter.
func (p hetzner) DeleteRecords(ctx context.Context, zone string, records []libdns.Record) ([]libdns.Record, error) {
	return deleteEach(records, func(r libdns.Record) error {
		s := setOf(r)
		return p.act(ctx, p.path(zone)+"/"+s.name+"/"+s.typ+"/actions/remove_records", hetznerSet{Records: hetznerValues(s)})
	})
}
