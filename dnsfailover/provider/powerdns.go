package provider

import (
	"context"
	"net/url"

	"github.com/libdns/libdns"
)

// powerDNS is the Provider for the API of the PowerDNS Authoritative Server,
// https://doc.powerdns.com/authoritative/http-api/. Each change is one request and one transaction,
// but it cannot be made conditional on the old records.
type powerDNS struct {
	*api
	server string
}

func openPowerDNS(o *options) Provider {
	address := o.takeRequired("url", "the URL of the PowerDNS API, such as https://dns.example:8081")
	token := o.takeRequired("token", "the api-key from the PowerDNS configuration")
	p := &powerDNS{api: o.newAPI("PowerDNS", address, token), server: o.takeOptional("server", "localhost")}
	p.authenticate = newHeaderAuthenticator("X-API-Key", token)
	p.parseError = newJSONErrorParser("error")
	return p
}

type (
	powerDNSRRset struct {
		Name    string           `json:"name"`
		Type    string           `json:"type"`
		TTL     int              `json:"ttl,omitempty"`
		Change  string           `json:"changetype,omitempty"`
		Records []powerDNSRecord `json:"records,omitempty"`
	}
	powerDNSRecord struct {
		Content  string `json:"content"`
		Disabled bool   `json:"disabled"`
	}
	powerDNSZone struct {
		Sets []powerDNSRRset `json:"rrsets"`
	}
)

func (p *powerDNS) zonePath(zone string) string {
	return "/api/v1/servers/" + url.PathEscape(p.server) + "/zones/" + url.PathEscape(zone+".")
}

// GetRecords implements Provider. It omits disabled records.
func (p *powerDNS) GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	var out []libdns.Record
	for _, name := range names {
		var response powerDNSZone // Versions before 4.5 ignore rrset_name and return the whole zone.
		path := p.zonePath(zone) + "?rrset_name=" + url.QueryEscape(absoluteName(name, zone)+".")
		if err := p.exchangeJSON(ctx, "GET", path, nil, &response); err != nil {
			return nil, err
		}
		for _, s := range response.Sets {
			if relativeName(s.Name, zone) != name || !isManagedType(s.Type) {
				continue
			}
			for _, r := range s.Records {
				if !r.Disabled {
					out = append(out, parseRecord(name, s.Type, r.Content, s.TTL, nil))
				}
			}
		}
	}
	return out, nil
}

// ReplaceRecords implements Provider. It replaces each record set in next, and deletes the sets
// that are only in old. It does not detect that another writer has changed the old records.
func (p *powerDNS) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	var change powerDNSZone
	sets := groupIntoRRsets(next)
	for _, s := range sets {
		out := powerDNSRRset{
			Name:   absoluteName(s.name, zone) + ".",
			Type:   s.typ,
			TTL:    ttlSeconds(s.ttl, defaultTTL),
			Change: "REPLACE",
		}
		for _, value := range s.values {
			out.Records = append(out.Records, powerDNSRecord{Content: quoteIfTXT(s.typ, value)})
		}
		change.Sets = append(change.Sets, out)
	}
	for _, s := range groupIntoRRsets(old) {
		if !containsRRset(sets, s) {
			change.Sets = append(change.Sets, powerDNSRRset{
				Name:   absoluteName(s.name, zone) + ".",
				Type:   s.typ,
				Change: "DELETE",
			})
		}
	}
	return p.exchangeJSON(ctx, "PATCH", p.zonePath(zone), change, nil)
}
