package provider

import (
	"context"
	"encoding/xml"
	"errors"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	r53 "github.com/aws/aws-sdk-go-v2/service/route53"
	"github.com/aws/aws-sdk-go-v2/service/route53/types"
	"github.com/libdns/libdns"
)

// route53 updates Amazon Route 53. A change is one transaction. It fails as a whole if a record set
// that it deletes has other values, or if a record set that it creates already exists.
type route53 struct {
	*api
	sdk   *r53.Client
	zones zoneIDCache
}

const route53PageSize = 100

func openRoute53(o *options) Provider {
	credentials := aws.Credentials{
		AccessKeyID:     o.takeRequired("access_key", "an AWS access key ID"),
		SecretAccessKey: o.takeRequired("secret", "the AWS secret access key"),
	}
	const defaultURL = "https://route53.amazonaws.com"
	p := &route53{zones: zoneIDCache{configured: o.takeOptional("zone_id", ""), byZone: map[string]string{}}}
	p.api = o.newAPI("Route 53", o.takeOptional("url", defaultURL), credentials.SecretAccessKey)
	p.parseError = parseRoute53Error
	// These options are complete, so the SDK reads no AWS_ variables and no profile files.
	options := r53.Options{
		Region: o.takeOptional("region", "us-east-1"),
		Credentials: aws.CredentialsProviderFunc(func(context.Context) (aws.Credentials, error) {
			return credentials, nil
		}),
		HTTPClient: route53HTTP{p.api},
		Retryer:    aws.NopRetryer{}, // The caller retries, after it has checked that it is still the leader.
	}
	if p.base != defaultURL { // Otherwise the SDK chooses the endpoint for the region's partition.
		options.BaseEndpoint = &p.base
	}
	p.sdk = r53.New(options)
	return p
}

// route53HTTP is the HTTP client of the SDK. It classifies error responses in the same way as for
// the other providers, including those that come from a proxy and are not XML.
type route53HTTP struct{ api *api }

// responseError carries a classified error response through the SDK.
type responseError struct{ error }

func (h route53HTTP) Do(r *http.Request) (*http.Response, error) {
	response, err := h.api.client.Do(r)
	if err != nil {
		return nil, err
	}
	response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	if response.StatusCode/100 == 2 {
		return response, nil
	}
	defer func() { _ = response.Body.Close() }()
	body, _ := io.ReadAll(response.Body) // The status is enough if the body is incomplete.
	return nil, responseError{h.api.classifyErrorResponse(response, body)}
}

// translateError converts an error of the SDK. It unwraps an error response that route53HTTP has
// already classified, and redacts and truncates any other error.
func (p *route53) translateError(err error) error {
	if response, ok := errors.AsType[responseError](err); ok {
		return response.error
	}
	return p.errorf("%v", err)
}

// parseRoute53Error returns the message in an XML error response, and whether the response means
// that the client should retry later.
func parseRoute53Error(body []byte) (string, bool) {
	var response struct { // It is either an ErrorResponse or an InvalidChangeBatch.
		Code     string   `xml:"Error>Code"`
		Text     string   `xml:"Error>Message"`
		Messages []string `xml:"Messages>Message"`
	}
	_ = xml.Unmarshal(body, &response) // The caller shows a body that is not XML unchanged.
	busy := slices.Contains([]string{"Throttling", "ThrottlingException", "PriorRequestNotComplete"}, response.Code)
	return strings.TrimSpace(strings.Join(append([]string{response.Code, response.Text}, response.Messages...),
		" ")), busy
}

// findZone returns the ID of the only public hosted zone with a name.
func (p *route53) findZone(ctx context.Context, name string) (string, error) {
	list, err := p.sdk.ListHostedZonesByName(ctx, &r53.ListHostedZonesByNameInput{
		DNSName: aws.String(name + "."), MaxItems: aws.Int32(route53PageSize),
	})
	if err != nil {
		return "", p.translateError(err)
	}
	var ids []string
	for _, zone := range list.HostedZones { // The list continues with the names that sort after it.
		private := zone.Config != nil && zone.Config.PrivateZone
		if aws.ToString(zone.Name) == name+"." && !private {
			ids = append(ids, strings.TrimPrefix(aws.ToString(zone.Id), "/hostedzone/"))
		}
	}
	if len(ids) == 0 {
		return "", p.errorf("the AWS account has no public hosted zone named %s. "+
			"Check the zone name, or set `zone_id` to the ID of the hosted zone", name)
	}
	if len(ids) > 1 {
		return "", p.errorf("the AWS account has %d public hosted zones named %s. "+
			"Set `zone_id` to the ID of the right one: %s", len(ids), name, strings.Join(ids, ", "))
	}
	return ids[0], nil
}

// listSets returns all record sets of a fully qualified name.
func (p *route53) listSets(ctx context.Context, zoneID, name string) (sets []types.ResourceRecordSet, err error) {
	query := &r53.ListResourceRecordSetsInput{
		HostedZoneId: &zoneID, StartRecordName: &name, MaxItems: aws.Int32(route53PageSize),
	}
	for range maxPages {
		page, err := p.sdk.ListResourceRecordSets(ctx, query)
		if err != nil {
			return nil, p.translateError(err)
		}
		for _, set := range page.ResourceRecordSets {
			if aws.ToString(set.Name) == name {
				sets = append(sets, set)
			}
		}
		if !page.IsTruncated || aws.ToString(page.NextRecordName) != name {
			return sets, nil
		}
		query.StartRecordType = page.NextRecordType
		query.StartRecordIdentifier = page.NextRecordIdentifier
	}
	return nil, p.errorf("cannot read the records of %s, because Route 53 returned more than %d pages of "+
		"results", name, maxPages)
}

// GetRecords implements Provider.
func (p *route53) GetRecords(ctx context.Context, zone string, names ...string) ([]libdns.Record, error) {
	id, err := p.zones.lookUpID(ctx, zone, p.findZone)
	if err != nil {
		return nil, err
	}
	var out []libdns.Record
	for _, name := range names {
		sets, err := p.listSets(ctx, id, absoluteName(name, zone)+".")
		if err != nil {
			return nil, err
		}
		for _, set := range sets {
			if !isManagedType(string(set.Type)) {
				continue
			}
			if set.SetIdentifier != nil || set.AliasTarget != nil {
				return nil, p.errorf("cannot replace %s %s because it has a routing policy or is an alias. Delete "+
					"the record in Route 53 so that Quorate can create its own",
					*set.Name, set.Type)
			}
			for _, r := range set.ResourceRecords {
				ttl := int(aws.ToInt64(set.TTL))
				out = append(out, parseRecord(name, string(set.Type), aws.ToString(r.Value), ttl, nil))
			}
		}
	}
	return out, nil
}

// ReplaceRecords implements Provider. It deletes old and creates next in one change batch, which
// fails as a whole if another writer has changed the old records.
func (p *route53) ReplaceRecords(ctx context.Context, zone string, old, next []libdns.Record) error {
	id, err := p.zones.lookUpID(ctx, zone, p.findZone)
	if err != nil {
		return err
	}
	changes := slices.Concat(
		route53Changes(types.ChangeActionDelete, zone, old, 0), // A deletion must state the current TTL.
		route53Changes(types.ChangeActionCreate, zone, next, defaultTTL),
	)
	_, err = p.sdk.ChangeResourceRecordSets(ctx, &r53.ChangeResourceRecordSetsInput{
		HostedZoneId: &id, ChangeBatch: &types.ChangeBatch{Changes: changes},
	})
	if err != nil {
		return p.translateError(err)
	}
	return nil
}

// route53Changes returns one change with the given action for each record set in records. A set
// whose TTL is 0 gets fallbackTTL.
func route53Changes(
	action types.ChangeAction, zone string, records []libdns.Record, fallbackTTL time.Duration,
) (changes []types.Change) {
	for _, s := range groupIntoRRsets(records) {
		set := &types.ResourceRecordSet{
			Name: aws.String(absoluteName(s.name, zone) + "."),
			Type: types.RRType(s.typ),
			TTL:  aws.Int64(int64(ttlSeconds(s.ttl, fallbackTTL))),
		}
		for _, value := range s.values {
			set.ResourceRecords = append(set.ResourceRecords, types.ResourceRecord{
				Value: aws.String(quoteIfTXT(s.typ, value)),
			})
		}
		changes = append(changes, types.Change{Action: action, ResourceRecordSet: set})
	}
	return changes
}
