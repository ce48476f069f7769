package provider

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
)

// fakeRoute53 serves one zone according to the API reference of Route 53.
type fakeRoute53 struct {
	t    *testing.T
	sets []fakeAWSSet
}

// fakeAWSSet is a ResourceRecordSet as the API reference defines it.
type fakeAWSSet struct {
	Name    string
	Type    string
	ID      string `xml:"SetIdentifier,omitempty"`
	TTL     int
	Records []fakeAWSRecord `xml:"ResourceRecords>ResourceRecord"`
}

// fakeAWSRecord is a ResourceRecord. The API allows exactly one Value, which the fake checks.
type fakeAWSRecord struct{ Value []string }

func awsRecords(values ...string) (records []fakeAWSRecord) {
	for _, value := range values {
		records = append(records, fakeAWSRecord{[]string{value}})
	}
	return records
}

func (s fakeAWSSet) values() (values []string) {
	for _, r := range s.Records {
		values = append(values, r.Value...)
	}
	return values
}

const awsNamespace = `xmlns="https://route53.amazonaws.com/doc/2013-04-01/"`

// hasValidSignature reports whether the request has the signature that the signer of the AWS SDK
// computes for it.
func (f *fakeRoute53) hasValidSignature(r *http.Request, body []byte) bool {
	when, err := time.Parse("20060102T150405Z", r.Header.Get("X-Amz-Date"))
	if err != nil || time.Since(when).Abs() > 5*time.Minute {
		return false
	}
	again, err := http.NewRequestWithContext(r.Context(), r.Method, "http://"+r.Host+r.URL.RequestURI(),
		bytes.NewReader(body))
	if err != nil {
		f.t.Error(err)
		return false
	}
	_, signedHeaders, _ := strings.Cut(r.Header.Get("Authorization"), "SignedHeaders=")
	signedHeaders, _, _ = strings.Cut(signedHeaders, ",")
	for name := range strings.SplitSeq(signedHeaders, ";") {
		if name != "host" && name != "content-length" {
			again.Header.Set(name, r.Header.Get(name))
		}
	}
	hash := sha256.Sum256(body)
	credentials := aws.Credentials{AccessKeyID: "AKIDEXAMPLE", SecretAccessKey: secret}
	if err := v4.NewSigner().SignHTTP(r.Context(), credentials, again, hex.EncodeToString(hash[:]), "route53",
		"us-east-1", when); err != nil {
		f.t.Error(err)
	}
	return r.Header.Get("Authorization") == again.Header.Get("Authorization")
}

func (f *fakeRoute53) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		f.t.Error(err)
	}
	query := r.URL.Query()
	switch {
	case !f.hasValidSignature(r, body):
		w.WriteHeader(http.StatusForbidden)
		_, _ = w.Write([]byte(`<?xml version="1.0"?><ErrorResponse ` + awsNamespace +
			`><Error><Type>Sender</Type><Code>SignatureDoesNotMatch</Code><Message>The request signature we ` +
			`calculated does not match.</Message></Error></ErrorResponse>`))
	case r.Method == "GET" && r.URL.Path == "/2013-04-01/hostedzonesbyname" && query.Get("dnsname") == "corp.example.":
		_, _ = w.Write([]byte(`<?xml version="1.0"?><ListHostedZonesByNameResponse ` + awsNamespace + `><HostedZones>
<HostedZone><Id>/hostedzone/ZPRIVATE</Id><Name>corp.example.</Name><CallerReference>1</CallerReference><Config><PrivateZone>true</PrivateZone></Config></HostedZone>
<HostedZone><Id>/hostedzone/ZPUBLIC</Id><Name>corp.example.</Name><CallerReference>2</CallerReference><Config><PrivateZone>false</PrivateZone></Config></HostedZone>
<HostedZone><Id>/hostedzone/ZOTHER</Id><Name>dorp.example.</Name><CallerReference>3</CallerReference><Config><PrivateZone>false</PrivateZone></Config></HostedZone>
</HostedZones><DNSName>corp.example.</DNSName><IsTruncated>false</IsTruncated><MaxItems>100</MaxItems></ListHostedZonesByNameResponse>`))
	case r.Method == "GET" && r.URL.Path == "/2013-04-01/hostedzone/ZPUBLIC/rrset":
		f.serveList(w, query.Get("name"), query.Get("type"))
	case r.Method == "POST" && strings.TrimSuffix(r.URL.Path, "/") == "/2013-04-01/hostedzone/ZPUBLIC/rrset":
		f.serveChange(w, body)
	default:
		f.t.Errorf("%s %s", r.Method, r.URL)
	}
}

// listSortKey returns the key by which Route 53 sorts record sets: the labels of the name in
// reverse order, then the type.
func listSortKey(name, typ string) string {
	labels := strings.Split(strings.TrimSuffix(name, "."), ".")
	slices.Reverse(labels)
	return strings.Join(labels, ".") + "  " + typ
}

// serveList responds with the first record set at or after the given name and type.
func (f *fakeRoute53) serveList(w http.ResponseWriter, name, typ string) {
	slices.SortFunc(f.sets, func(a, b fakeAWSSet) int {
		return strings.Compare(listSortKey(a.Name, a.Type), listSortKey(b.Name, b.Type))
	})
	from := slices.IndexFunc(f.sets, func(s fakeAWSSet) bool {
		return listSortKey(s.Name, s.Type) >= listSortKey(name, typ)
	})
	if from < 0 {
		from = len(f.sets)
	}
	_, _ = fmt.Fprintf(w, `<?xml version="1.0"?><ListResourceRecordSetsResponse %s><ResourceRecordSets>`, awsNamespace)
	if from < len(f.sets) { // Each page holds one set, to force pagination.
		if err := xml.NewEncoder(w).EncodeElement(f.sets[from], xml.StartElement{
			Name: xml.Name{Local: "ResourceRecordSet"},
		}); err != nil {
			f.t.Error(err)
		}
	}
	_, _ = fmt.Fprintf(w, `</ResourceRecordSets><IsTruncated>%t</IsTruncated><MaxItems>1</MaxItems>`,
		from+1 < len(f.sets))
	if from+1 < len(f.sets) {
		_, _ = fmt.Fprintf(w, `<NextRecordName>%s</NextRecordName><NextRecordType>%s</NextRecordType>`,
			f.sets[from+1].Name, f.sets[from+1].Type)
	}
	_, _ = w.Write([]byte(`</ListResourceRecordSetsResponse>`))
}

// serveChange validates a change batch and applies it atomically.
func (f *fakeRoute53) serveChange(w http.ResponseWriter, body []byte) {
	var in struct {
		XMLName xml.Name `xml:"https://route53.amazonaws.com/doc/2013-04-01/ ChangeResourceRecordSetsRequest"`
		Changes []struct {
			Action string
			Set    fakeAWSSet `xml:"ResourceRecordSet"`
		} `xml:"ChangeBatch>Changes>Change"`
	}
	if err := xml.Unmarshal(body, &in); err != nil || len(in.Changes) == 0 {
		f.t.Errorf("%v: %s", err, body)
	}
	now := slices.Clone(f.sets)
	for _, c := range in.Changes {
		at := slices.IndexFunc(now, func(s fakeAWSSet) bool { return s.Name == c.Set.Name && s.Type == c.Set.Type })
		errorFormat := ""
		switch {
		case slices.ContainsFunc(c.Set.Records, func(r fakeAWSRecord) bool { return len(r.Value) != 1 }):
			errorFormat = "Invalid XML in [name='%s', type='%s']: a ResourceRecord must have exactly one Value"
		case c.Action == "DELETE" && at < 0:
			errorFormat = "Tried to delete resource record set [name='%s', type='%s'] but it was not found"
		case c.Action == "DELETE" && (now[at].TTL != c.Set.TTL || !slices.Equal(now[at].values(), c.Set.values())):
			errorFormat = "Tried to delete resource record set [name='%s', " +
				"type='%s'] but the values provided do not match the current values"
		case c.Action == "DELETE":
			now = slices.Delete(now, at, at+1)
		case c.Action == "CREATE" && at >= 0:
			errorFormat = "Tried to create resource record set [name='%s', type='%s'] but it already exists"
		case c.Action == "CREATE":
			now = append(now, c.Set)
		default:
			f.t.Errorf("action %q", c.Action)
		}
		if errorFormat != "" {
			w.WriteHeader(http.StatusBadRequest)
			_, _ = fmt.Fprintf(w, `<?xml version="1.0"?><InvalidChangeBatch %s><Messages><Message>`+errorFormat+
				`</Message></Messages><RequestId>b25f48e8</RequestId></InvalidChangeBatch>`,
				awsNamespace, c.Set.Name, c.Set.Type)
			return
		}
	}
	f.sets = now
	_, _ = w.Write([]byte(`<?xml version="1.0"?><ChangeResourceRecordSetsResponse ` + awsNamespace +
		`><ChangeInfo><Id>/change/C1</Id><Status>PENDING</Status><SubmittedAt>2026-12-01T00:00:00Z</SubmittedAt></ChangeInfo></ChangeResourceRecordSetsResponse>`))
}

// listAddresses returns the sorted addresses of db.corp.example.
func (f *fakeRoute53) listAddresses() (out []string) {
	for _, s := range f.sets {
		if s.Name == "db.corp.example." && (s.Type == "A" || s.Type == "AAAA") {
			out = append(out, s.values()...)
		}
	}
	slices.Sort(out)
	return out
}

func TestRoute53(t *testing.T) {
	fake := &fakeRoute53{t: t, sets: []fakeAWSSet{
		{Name: "db.corp.example.", Type: "A", TTL: 0, Records: awsRecords("203.0.113.2", "203.0.113.1")},
		{Name: "db.corp.example.", Type: "MX", TTL: 300, Records: awsRecords("10 mail.corp.example.")},
		{Name: "_other.db.corp.example.", Type: "TXT", TTL: 300, Records: awsRecords(`"x"`)},
	}}
	p := openWithServer(t, "route53", fake, map[string]string{"access_key": "AKIDEXAMPLE", "secret": secret})
	runConformanceTest(t, p, true, fake.listAddresses)
	hasMX := slices.ContainsFunc(fake.sets, func(s fakeAWSSet) bool { return s.Type == "MX" })
	hasOtherTXT := slices.ContainsFunc(fake.sets, func(s fakeAWSSet) bool {
		return s.Name == "_other.db.corp.example."
	})
	if !hasMX || !hasOtherTXT {
		t.Errorf("others' records are gone: %+v", fake.sets)
	}
	fake.sets = []fakeAWSSet{{Name: "db.corp.example.", Type: "A", ID: "weighted"}}
	target := Target{Provider: p, Zone: "corp.example", Record: "db", VerifyLeader: assumeLeader}
	if _, err := target.Write(t.Context(), 30, []string{"192.0.2.1"}); err == nil ||
		!strings.Contains(err.Error(), "routing policy") {
		t.Errorf("a set with a routing policy: %v", err)
	}
}

// TestRoute53Throttles checks that throttling, which Route 53 reports with the status 400, results
// in a BusyError.
func TestRoute53Throttles(t *testing.T) {
	api := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		_, _ = w.Write([]byte(`<?xml version="1.0"?><ErrorResponse ` + awsNamespace +
			`><Error><Type>Sender</Type><Code>Throttling</Code><Message>Rate ` +
			`exceeded</Message></Error></ErrorResponse>`))
	})
	target := Target{
		Provider:     openWithServer(t, "route53", api, map[string]string{"access_key": "A", "secret": secret}),
		Zone:         "corp.example",
		Record:       "db",
		VerifyLeader: assumeLeader,
	}
	_, err := target.Write(t.Context(), 1, nil)
	if !errors.As(err, new(*BusyError)) || !strings.Contains(err.Error(), "Rate exceeded") {
		t.Errorf("%v", err)
	}
}
