package provider

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/libdns/libdns"
)

// route53 speaks the API of https://docs.aws.amazon.com/Route53/latest/APIReference/. A change is one
// transaction, and fails as a whole if a set that it deletes is not there exactly so, or one that
// it creates is there. The service's whole SDK would add more to a witness than these three calls.
type route53 struct {
	*api
	zones zoneIDs
}

const route53Version = "/2013-04-01/"

func openRoute53(o *options) Provider {
	who := aws.Credentials{AccessKeyID: o.need("access_key", "the id of an access key"), SecretAccessKey: o.need("secret", "the secret access key")}
	region := o.may("region", "us-east-1") // of the signature; the service is global
	p := &route53{zones: zoneIDs{set: o.may("zone_id", ""), known: map[string]string{}}}
	p.api = o.api("Route 53", o.may("url", "https://route53.amazonaws.com"), who.SecretAccessKey)
	p.explain = explainRoute53
	p.sign = func(r *http.Request, body []byte) error {
		r.Header.Set("Content-Type", "text/xml")
		hash := sha256.Sum256(body)
		return v4.NewSigner().SignHTTP(r.Context(), who, r, hex.EncodeToString(hash[:]), "route53", region, time.Now())
	}
	return p
}

type (
	awsSet struct {
		Name     string
		Type     string
		ID       string `xml:"SetIdentifier,omitempty"`
		TTL      int
		Records  []string   `xml:"ResourceRecords>ResourceRecord>Value,omitempty"`
		Alias    *awsString `xml:"AliasTarget,omitempty"`
		Location *awsString `xml:"CidrRoutingConfig,omitempty"`
	}
	awsString struct {
		Text string `xml:",innerxml"`
	}
	awsChange struct {
		Action string
		Set    awsSet `xml:"ResourceRecordSet"`
	}
	awsBatch struct {
		XMLName xml.Name    `xml:"https://route53.amazonaws.com/doc/2013-04-01/ ChangeResourceRecordSetsRequest"`
		Changes []awsChange `xml:"ChangeBatch>Changes>Change"`
	}
	awsList struct {
		Sets      []awsSet `xml:"ResourceRecordSets>ResourceRecordSet"`
		Truncated bool     `xml:"IsTruncated"`
		NextName  string   `xml:"NextRecordName"`
		NextType  string   `xml:"NextRecordType"`
		NextID    string   `xml:"NextRecordIdentifier"`
	}
	awsZones struct {
		Zones []struct {
			ID      string `xml:"Id"`
			Name    string
			Private bool `xml:"Config>PrivateZone"`
		} `xml:"HostedZones>HostedZone"`
	}
)

func explainRoute53(body []byte) (string, bool) {
	var answer struct { // ErrorResponse, or InvalidChangeBatch
		Code     string   `xml:"Error>Code"`
		Text     string   `xml:"Error>Message"`
		Messages []string `xml:"Messages>Message"`
	}
	_ = xml.Unmarshal(body, &answer) // what is no XML is shown as it is
	busy := slices.Contains([]string{"Throttling", "ThrottlingException", "PriorRequestNotComplete"}, answer.Code)
	return strings.TrimSpace(strings.Join(append([]string{answer.Code, answer.Text}, answer.Messages...), " ")), busy
}

func (p *route53) read(ctx context.Context, path string, query url.Values, out any) error {
	raw, err := p.call(ctx, "GET", route53Version+path+"?"+query.Encode(), nil)
	if err != nil {
		return err
	}
	if err := xml.Unmarshal(raw, out); err != nil {
		return p.failed("its answer cannot be read: %v", err)
	}
	return nil
}

func (p *route53) find(ctx context.Context, name string) (string, error) {
	var answer awsZones
	if err := p.read(ctx, "hostedzonesbyname", url.Values{"dnsname": {name + "."}, "maxitems": {"100"}}, &answer); err != nil {
		return "", err
	}
	var ids []string
	for _, z := range answer.Zones { // those that follow by name are in the list as well
		if z.Name == name+"." && !z.Private {
			ids = append(ids, strings.TrimPrefix(z.ID, "/hostedzone/"))
		}
	}
	if len(ids) != 1 {
		return "", p.failed("this account has %d public hosted zones called %s %v: set zone_id", len(ids), name, ids)
	}
	return ids[0], nil
}

// Find implements Provider.
func (p *route53) Find(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	id, err := p.zones.id(ctx, zone, p.find)
	if err != nil {
		return nil, err
	}
	var out []libdns.Record
	for _, name := range names {
		whole := absolute(name, zone) + "."
		query := url.Values{"name": {whole}, "maxitems": {"100"}}
		for range maxPages {
			var answer awsList
			if err := p.read(ctx, "hostedzone/"+url.PathEscape(id)+"/rrset", query, &answer); err != nil {
				return nil, err
			}
			for _, s := range answer.Sets { // from that name on
				if s.Name != whole || !wanted(s.Type) {
					continue
				}
				if s.ID != "" || s.Alias != nil || s.Location != nil {
					return nil, p.failed("%s %s has a routing policy or is an alias, which the witnesses do not replace: take it away", whole, s.Type)
				}
				for _, value := range s.Records {
					out = append(out, record(name, s.Type, value, s.TTL, nil))
				}
			}
			if !answer.Truncated || answer.NextName != whole {
				break
			}
			query.Set("type", answer.NextType)
			query.Del("identifier")
			if answer.NextID != "" {
				query.Set("identifier", answer.NextID)
			}
		}
	}
	return out, nil
}

// Swap implements Provider.
func (p *route53) Swap(ctx context.Context, zone string, old, next []libdns.Record) error {
	id, err := p.zones.id(ctx, zone, p.find)
	if err != nil {
		return err
	}
	var batch awsBatch
	add := func(action string, records []libdns.Record, usual time.Duration) {
		for _, s := range setsOf(records) {
			change := awsChange{Action: action, Set: awsSet{Name: absolute(s.name, zone) + ".", Type: s.typ, TTL: ttlOr(s.ttl, usual)}}
			for _, value := range s.values {
				change.Set.Records = append(change.Set.Records, quoted(s.typ, value))
			}
			batch.Changes = append(batch.Changes, change)
		}
	}
	add("DELETE", old, 0) // with the TTL that it has
	add("CREATE", next, usualTTL)
	body, err := xml.Marshal(batch)
	if err != nil {
		return err
	}
	_, err = p.call(ctx, "POST", route53Version+"hostedzone/"+url.PathEscape(id)+"/rrset/", append([]byte(xml.Header), body...))
	return err
}
