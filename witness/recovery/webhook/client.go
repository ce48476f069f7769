package webhook

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	standardwebhooks "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/quorate/quorate/internal/httpclient"
	"github.com/quorate/quorate/internal/options"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/recovery/drain"
)

// Client makes the requests of whatever calls a URL that an operator has declared. Its errors have neither the path of the
// URL nor the body of an answer: either may be a secret.
type Client struct {
	Token          string // RFC 6750
	User, Password string // RFC 7617
	Secret         string // The signing secret of Standard Webhooks: whsec_ and a key in base64.
	TLS            *tls.Config

	http   *http.Client
	signer *standardwebhooks.Webhook // It is nil without a secret.
}

var errPin = errors.New("the server's certificate does not match the pinned fingerprint in `cert_sha256` or `spki_sha256`")

// Configure reads the settings ca_file, cert_sha256 and spki_sha256, and the fields, which may point into c. It connects to nothing.
func (c *Client) Configure(faults *options.Errors, dial drain.Dial, settings map[string]string, fields options.Fields) {
	var trust options.TLSOptions
	fields["ca_file"], fields["cert_sha256"], fields["spki_sha256"] = &trust.CAFile, &trust.CertSHA256, &trust.SPKISHA256
	faults.Parse(settings, fields)
	if strings.ContainsFunc(c.Token, func(r rune) bool { return r < ' ' || r > '~' }) {
		faults.Add("token: contains a line break or another character that is not allowed in an HTTP header")
	}
	if c.Secret != "" && !entry.IsSealed(c.Secret) {
		var err error
		if c.signer, err = standardwebhooks.NewWebhook(c.Secret); err != nil {
			faults.Add("secret: must be whsec_ followed by a key in base64. Create one with: echo whsec_$(openssl rand -base64 32)")
		}
	}
	c.TLS = trust.TLSConfig(faults, errPin)
	c.http = httpclient.New(httpclient.Options{Dial: dial, TLS: c.TLS})
}

// Probe connects to a URL and verifies its certificate, but sends no request.
func (c *Client) Probe(ctx context.Context, target *url.URL) error {
	if err := c.http.Transport.(*httpclient.Transport).Probe(ctx, target); err != nil {
		return ConnectionFailure(target.Host, err)
	}
	return nil
}

// ParseURL reads the value of a setting as a URL, which is empty if it cannot be read.
func ParseURL(faults *options.Errors, setting, text string) *url.URL {
	switch u, err := url.Parse(text); {
	case err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "":
		faults.Add("%s: is required, in the form https://HOST/PATH or http://HOST/PATH", setting)
	case u.User != nil:
		faults.Add("%s: must not contain a user name or password. Put credentials in their own settings, which are stored encrypted", setting)
	default:
		return u
	}
	return &url.URL{}
}

// Failure says why a request was not taken.
type Failure struct {
	Text   string
	Status int           // of the answer; 0 without one
	Final  bool          // it will be the same until somebody corrects something
	Wait   time.Duration // that the answer asks for: Retry-After
}

func (f *Failure) Error() string { return f.Text }

// ConnectionFailure is the failure of a connection to a host.
func ConnectionFailure(host string, err error) *Failure {
	if errors.Is(err, errPin) || errors.As(err, new(*tls.CertificateVerificationError)) {
		return &Failure{Text: fmt.Sprintf("the certificate of %s is not trusted. Correct the setting `ca_file`, `cert_sha256` or `spki_sha256`. Cause: %v", host, err), Final: true}
	}
	why, _, _ := strings.Cut(err.Error(), ` "`) // what is quoted came from there, and may be an echo
	return &Failure{Text: host + " did not respond: " + why}
}

// Request is one call.
type Request struct {
	Method         string
	URL            *url.URL
	ContentType    string // of the body
	Body           []byte
	IdempotencyKey string // the same whenever it is repeated; may be ""
	Response       any    // takes the JSON of the answer; may be nil

	// PendingStatuses lists the statuses that mean "not finished yet". They are failures that are not final.
	PendingStatuses []int
}

// NewEventRequest returns the request for an event in the structured mode of CloudEvents 1.0. data is of texts and numbers.
func NewEventRequest(to *url.URL, id, source, kind, subject string, data any) Request {
	body, _ := json.Marshal(map[string]any{
		"specversion": "1.0", "id": id, "source": source, "type": kind,
		"subject": subject, "time": time.Now().UTC().Format(time.RFC3339), "datacontenttype": "application/json", "data": data,
	})
	return Request{Method: http.MethodPost, URL: to, ContentType: "application/cloudevents+json", Body: body, IdempotencyKey: id}
}

const maxAnswer = 16 << 20

// Do makes a request once, and says what was answered. Its error is a [*Failure].
func (c *Client) Do(ctx context.Context, r Request) (string, error) {
	request, err := http.NewRequestWithContext(ctx, r.Method, r.URL.String(), bytes.NewReader(r.Body))
	if err != nil {
		return "", &Failure{Text: "cannot create an HTTP request for the configured URL", Final: true}
	}
	c.label(request, r)
	answer, err := c.http.Do(request)
	if err != nil {
		return "", ConnectionFailure(r.URL.Host, errors.Unwrap(err))
	}
	defer func() { _ = answer.Body.Close() }()
	status := answer.StatusCode
	f := &Failure{Text: fmt.Sprintf("%s returned %d %s", r.URL.Host, status, http.StatusText(status)), Status: status}
	switch {
	case slices.Contains(r.PendingStatuses, status):
	case status/100 == 2 && r.Response != nil && json.NewDecoder(io.LimitReader(answer.Body, maxAnswer)).Decode(r.Response) != nil:
		f.Text, f.Final = f.Text+", but the response is not the expected JSON. Check the configured URL", true
	case status/100 == 2:
		return f.Text, nil
	case status/100 == 3:
		f.Text, f.Final = f.Text+". Redirects are not followed, so configure the final URL", true
	case status < 500 && status != http.StatusTooManyRequests && status != http.StatusRequestTimeout:
		f.Text, f.Final = f.Text+". Check that server's log for the cause", true
	}
	if seconds, err := strconv.ParseUint(answer.Header.Get("Retry-After"), 10, 16); err == nil {
		f.Wait = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(answer.Header.Get("Retry-After")); err == nil {
		f.Wait = time.Until(at)
	}
	return "", f
}

func (c *Client) label(request *http.Request, r Request) {
	if r.ContentType != "" {
		request.Header.Set("Content-Type", r.ContentType)
	}
	if r.IdempotencyKey != "" {
		request.Header.Set("Idempotency-Key", r.IdempotencyKey)
	}
	if c.Token != "" {
		request.Header.Set("Authorization", "Bearer "+c.Token)
	} else if c.User != "" {
		request.SetBasicAuth(c.User, c.Password)
	}
	if c.signer != nil {
		now := time.Now()
		signature, _ := c.signer.Sign(r.IdempotencyKey, now, r.Body) // Computing an HMAC cannot fail.
		request.Header.Set(standardwebhooks.HeaderWebhookID, r.IdempotencyKey)
		request.Header.Set(standardwebhooks.HeaderWebhookTimestamp, strconv.FormatInt(now.Unix(), 10))
		request.Header.Set(standardwebhooks.HeaderWebhookSignature, signature)
	}
}
