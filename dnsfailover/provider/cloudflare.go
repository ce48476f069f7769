package provider

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/libdns/libdns"
)

// cloudflare speaks the API of https://developers.cloudflare.com/api/resources/dns/.
//
// A change is one batch, which is one transaction there: records are taken away by their id, so
// that it fails as a whole when another writer has replaced one of them.
type cloudflare struct {
	*api
	zones   zoneIDs
	proxied bool
}

const (
	cloudflareTTL  = time.Minute // the least of all plans but Enterprise
	cloudflareAuto = 1           // the TTL of proxied records
	maxPages       = 1000
)

func openCloudflare(o *options) Provider {
	p := &cloudflare{zones: zoneIDs{set: o.may("zone_id", ""), known: map[string]string{}}}
	p.api = o.bearer("Cloudflare", "https://api.cloudflare.com/client/v4", "an API token with permission to edit the DNS records of the zone", explainCloudflare)
	var err error
	if p.proxied, err = strconv.ParseBool(o.may("proxied", "false")); err != nil {
		o.fault("proxied: must be true or false")
	}
	return p
}

type (
	cloudflareRecord struct {
		ID      string `json:"id,omitempty"`
		Type    string `json:"type,omitempty"`
		Name    string `json:"name,omitempty"`
		Content string `json:"content,omitempty"`
		TTL     int    `json:"ttl,omitempty"`
		Proxied bool   `json:"proxied,omitempty"`
	}
	cloudflareAnswer[T any] struct {
		Result T `json:"result"`
		Info   struct {
			Pages int `json:"total_pages"`
		} `json:"result_info"`
	}
)

func explainCloudflare(body []byte) (string, bool) {
	var answer struct {
		Errors []struct {
			Code    int    `json:"code"`
			Message string `json:"message"`
		} `json:"errors"`
	}
	_ = json.Unmarshal(body, &answer) // what is no JSON has no errors either, and is shown as it is
	var out []string
	for _, e := range answer.Errors {
		out = append(out, fmt.Sprintf("%s (%d)", e.Message, e.Code))
		if e.Code == 9021 {
			out = append(out, "Cloudflare requires a TTL of at least 60 s, or 30 s in Enterprise zones")
		}
	}
	return strings.Join(out, "; "), false
}

func (p *cloudflare) find(ctx context.Context, name string) (string, error) {
	var answer cloudflareAnswer[[]struct {
		ID   string `json:"id"`
		Name string `json:"name"`
	}]
	if err := p.exchange(ctx, "GET", "/zones?name="+url.QueryEscape(name), nil, &answer); err != nil {
		return "", err
	}
	if len(answer.Result) != 1 || answer.Result[0].Name != name {
		return "", p.failed("the API token can access %d zones named %s instead of exactly one. "+
			"Grant it the permissions Zone Read and DNS Write for the zone, or set `zone_id`", len(answer.Result), name)
	}
	return answer.Result[0].ID, nil
}

// GetRecords implements Provider.
func (p *cloudflare) GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	id, err := p.zones.id(ctx, zone, p.find)
	if err != nil {
		return nil, err
	}
	var out []libdns.Record
	for _, name := range names {
		for page := 1; ; page++ {
			query := url.Values{"name": {absolute(name, zone)}, "per_page": {"100"}, "page": {strconv.Itoa(page)}}
			var answer cloudflareAnswer[[]cloudflareRecord]
			if err := p.exchange(ctx, "GET", "/zones/"+id+"/dns_records?"+query.Encode(), nil, &answer); err != nil {
				return nil, err
			}
			for _, r := range answer.Result {
				if relative(r.Name, zone) == name && wanted(r.Type) {
					out = append(out, record(name, r.Type, r.Content, r.TTL, r))
				}
			}
			if page >= min(answer.Info.Pages, maxPages) {
				break
			}
		}
	}
	return out, nil
}

// ReplaceRecords implements Provider.
func (p *cloudflare) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	id, err := p.zones.id(ctx, zone, p.find)
	if err != nil {
		return err
	}
	var batch struct {
		Deletes []cloudflareRecord `json:"deletes,omitempty"`
		Posts   []cloudflareRecord `json:"posts,omitempty"`
	}
	for _, r := range old {
		known, ok := dataOf(r).(cloudflareRecord)
		if !ok {
			return p.failed("cannot replace record %s because its Cloudflare record ID is unknown", r.RR().Name)
		}
		if known.Proxied && !p.proxied {
			return p.failed("%s is proxied by Cloudflare. Replacing it with a DNS-only record would expose its addresses. "+
				"Set `proxied` to true for this provider, or turn off the proxy for the record in Cloudflare", known.Name)
		}
		batch.Deletes = append(batch.Deletes, cloudflareRecord{ID: known.ID})
	}
	for _, r := range next {
		rr := r.RR()
		post := cloudflareRecord{Type: rr.Type, Name: absolute(rr.Name, zone), Content: quoted(rr.Type, rr.Data), TTL: ttlOr(rr.TTL, cloudflareTTL)}
		if p.proxied && slices.Contains([]string{"A", "AAAA"}, rr.Type) {
			post.Proxied, post.TTL = true, cloudflareAuto
		}
		batch.Posts = append(batch.Posts, post)
	}
	return p.exchange(ctx, "POST", "/zones/"+id+"/dns_records/batch", batch, nil)
}

// dataOf returns what Find has put to a record.
func dataOf(r libdns.Record) any {
	switch r := r.(type) {
	case libdns.TXT:
		return r.ProviderData
	case libdns.Address:
		return r.ProviderData
	}
	return nil
}
