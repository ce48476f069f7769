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

// cloudflare is the Provider for the Cloudflare API,
// https://developers.cloudflare.com/api/resources/dns/.
//
// Each change is sent as one batch, which Cloudflare executes as one transaction. The batch deletes
// records by their ID, so it fails as a whole if another writer has replaced one of them.
type cloudflare struct {
	*api
	zones zoneIDCache
	// proxied is true if address records are written with Cloudflare's proxy turned on.
	proxied bool
}

const (
	cloudflareTTL     = time.Minute // This is the minimum of all plans except Enterprise.
	cloudflareAutoTTL = 1           // Proxied records have this TTL, meaning "automatic".
	// maxPages limits paginated listings.
	maxPages = 1000
)

func openCloudflare(o *options) Provider {
	p := &cloudflare{zones: zoneIDCache{configured: o.takeOptional("zone_id", ""), byZone: map[string]string{}}}
	p.api = o.newBearerAPI("Cloudflare", "https://api.cloudflare.com/client/v4",
		"an API token with permission to edit the DNS records of the zone", parseCloudflareError)
	var err error
	if p.proxied, err = strconv.ParseBool(o.takeOptional("proxied", "false")); err != nil {
		o.addError("proxied: the value must be true or false")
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
	cloudflareResponse[T any] struct {
		Result T `json:"result"`
		Info   struct {
			Pages int `json:"total_pages"`
		} `json:"result_info"`
	}
)

// parseCloudflareError returns the messages and codes in an error response, and adds a hint if the
// TTL was rejected (code 9021). It never reports a busy provider.
func parseCloudflareError(body []byte) (string, bool) {
	var response struct {
		Errors []struct {
			Code    int    `json:"code"`
			Message string `json:"message"`
		} `json:"errors"`
	}
	_ = json.Unmarshal(body, &response) // The caller shows the raw body if it is not JSON.
	var out []string
	for _, e := range response.Errors {
		out = append(out, fmt.Sprintf("%s (%d)", e.Message, e.Code))
		if e.Code == 9021 {
			out = append(out, "Cloudflare requires a TTL of at least 60 s, or 30 s in Enterprise zones")
		}
	}
	return strings.Join(out, "; "), false
}

// findZone returns the ID of the only zone with the given name that the API token can access.
func (p *cloudflare) findZone(ctx context.Context, name string) (string, error) {
	var response cloudflareResponse[[]struct {
		ID   string `json:"id"`
		Name string `json:"name"`
	}]
	if err := p.exchangeJSON(ctx, "GET", "/zones?name="+url.QueryEscape(name), nil, &response); err != nil {
		return "", err
	}
	if len(response.Result) != 1 || response.Result[0].Name != name {
		return "", p.errorf("cannot identify the zone %s. The API token has access to %d zones with that name. Give "+
			"the token the permissions \"Zone Read\" and \"DNS Write\" for the zone, or set `zone_id`",
			name, len(response.Result))
	}
	return response.Result[0].ID, nil
}

// GetRecords implements Provider. Each address and TXT record carries its cloudflareRecord as
// provider data, because ReplaceRecords needs the record ID.
func (p *cloudflare) GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	id, err := p.zones.lookUpID(ctx, zone, p.findZone)
	if err != nil {
		return nil, err
	}
	var out []libdns.Record
	for _, name := range names {
		for page := 1; ; page++ {
			query := url.Values{"name": {absoluteName(name, zone)}, "per_page": {"100"}, "page": {strconv.Itoa(page)}}
			var response cloudflareResponse[[]cloudflareRecord]
			path := "/zones/" + id + "/dns_records?" + query.Encode()
			if err := p.exchangeJSON(ctx, "GET", path, nil, &response); err != nil {
				return nil, err
			}
			for _, r := range response.Result {
				if relativeName(r.Name, zone) == name && isManagedType(r.Type) {
					out = append(out, parseRecord(name, r.Type, r.Content, r.TTL, r))
				}
			}
			if page >= min(response.Info.Pages, maxPages) {
				break
			}
		}
	}
	return out, nil
}

// ReplaceRecords implements Provider. It deletes old and creates next in one batch. It refuses to
// replace a proxied record unless the setting "proxied" is true, because that would expose the
// addresses.
func (p *cloudflare) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	id, err := p.zones.lookUpID(ctx, zone, p.findZone)
	if err != nil {
		return err
	}
	var batch struct {
		Deletes []cloudflareRecord `json:"deletes,omitempty"`
		Posts   []cloudflareRecord `json:"posts,omitempty"`
	}
	for _, r := range old {
		known, ok := getProviderData(r).(cloudflareRecord)
		if !ok {
			return p.errorf("cannot replace record %s because its Cloudflare record ID is unknown. This is an "+
				"internal error. Please report it", r.RR().Name)
		}
		if known.Proxied && !p.proxied {
			return p.errorf("%s is proxied by Cloudflare, but `proxied` is false in Quorate. The record was not "+
				"updated, because an update would turn off the proxy and expose your servers' addresses. Set "+
				"`proxied` to true for this provider, or turn off the proxy in Cloudflare yourself",
				known.Name)
		}
		batch.Deletes = append(batch.Deletes, cloudflareRecord{ID: known.ID})
	}
	for _, r := range next {
		rr := r.RR()
		post := cloudflareRecord{
			Type:    rr.Type,
			Name:    absoluteName(rr.Name, zone),
			Content: quoteIfTXT(rr.Type, rr.Data),
			TTL:     ttlSeconds(rr.TTL, cloudflareTTL),
		}
		if p.proxied && slices.Contains([]string{"A", "AAAA"}, rr.Type) {
			post.Proxied = true
			post.TTL = cloudflareAutoTTL
		}
		batch.Posts = append(batch.Posts, post)
	}
	return p.exchangeJSON(ctx, "POST", "/zones/"+id+"/dns_records/batch", batch, nil)
}

// getProviderData returns the provider data that GetRecords attached to a record, or nil.
func getProviderData(r libdns.Record) any {
	switch r := r.(type) {
	case libdns.TXT:
		return r.ProviderData
	case libdns.Address:
		return r.ProviderData
	}
	return nil
}
