package provider

import (
	"context"
	"net/url"

	"github.com/libdns/libdns"
)

// powerDNS speaks the API of the PowerDNS Authoritative Server,
// https://doc.powerdns.com/authoritative/http-api/. A change is one request and one transaction,
// without a condition.
type powerDNS struct {
	*api
	server string
}

func openPowerDNS(o *options) Provider {
	address := o.need("url", "the URL of the PowerDNS API, such as https://dns.example:8081")
	token := o.need("token", "the api-key from the PowerDNS configuration")
	p := &powerDNS{api: o.api("PowerDNS", address, token), server: o.may("server", "localhost")}
	p.sign, p.explain = tokenIn("X-API-Key", token), textAt("error")
	return p
}

type (
	powerSet struct {
		Name    string        `json:"name"`
		Type    string        `json:"type"`
		TTL     int           `json:"ttl,omitempty"`
		Change  string        `json:"changetype,omitempty"`
		Records []powerRecord `json:"records,omitempty"`
	}
	powerRecord struct {
		Content  string `json:"content"`
		Disabled bool   `json:"disabled"`
	}
	powerZone struct {
		Sets []powerSet `json:"rrsets"`
	}
)

func (p *powerDNS) path(zone string) string {
	return "/api/v1/servers/" + url.PathEscape(p.server) + "/zones/" + url.PathEscape(zone+".")
}

// GetRecords implements Provider.
func (p *powerDNS) GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	var out []libdns.Record
	for _, name := range names {
		var answer powerZone // versions before 4.5 know no rrset_name, and send the whole zone
		if err := p.exchange(ctx, "GET", p.path(zone)+"?rrset_name="+url.QueryEscape(absolute(name, zone)+"."), nil, &answer); err != nil {
			return nil, err
		}
		for _, s := range answer.Sets {
			if relative(s.Name, zone) != name || !wanted(s.Type) {
				continue
			}
			for _, r := range s.Records {
				if !r.Disabled {
					out = append(out, record(name, s.Type, r.Content, s.TTL, nil))
				}
			}
		}
	}
	return out, nil
}

// ReplaceRecords implements Provider.
func (p *powerDNS) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	var change powerZone
	sets := setsOf(next)
	for _, s := range sets {
		out := powerSet{Name: absolute(s.name, zone) + ".", Type: s.typ, TTL: ttlOr(s.ttl, usualTTL), Change: "REPLACE"}
		for _, value := range s.values {
			out.Records = append(out.Records, powerRecord{Content: quoted(s.typ, value)})
		}
		change.Sets = append(change.Sets, out)
	}
	for _, s := range setsOf(old) {
		if !has(sets, s) {
			change.Sets = append(change.Sets, powerSet{Name: absolute(s.name, zone) + ".", Type: s.typ, Change: "DELETE"})
		}
	}
	return p.exchange(ctx, "PATCH", p.path(zone), change, nil)
}
