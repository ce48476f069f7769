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

// Client sends requests to a URL that an operator has configured. Its errors contain neither the
// path of the URL nor the body of a response, because either may be a secret.
type Client struct {
	Token          string // Token is a bearer token (RFC 6750).
	User, Password string // User and Password are for basic authentication (RFC 7617).
	// Secret is the signing secret of Standard Webhooks: whsec_ plus a base64 key.
	Secret string
	TLS    *tls.Config

	http   *http.Client
	signer *standardwebhooks.Webhook // It is nil without a secret.
}

var errPinMismatch = errors.New(
	"the server's certificate does not match the pinned fingerprint in `cert_sha256` or `spki_sha256`",
)

// Configure parses the TLS settings ca_file, cert_sha256 and spki_sha256 together with the caller's
// fields, which may point into c, and prepares the client. It adds validation errors to errs, and
// connects to nothing.
func (c *Client) Configure(errs *options.Errors, dial drain.Dial, settings map[string]string, fields options.Fields) {
	var trust options.TLSOptions
	fields["ca_file"] = &trust.CAFile
	fields["cert_sha256"] = &trust.CertSHA256
	fields["spki_sha256"] = &trust.SPKISHA256
	errs.Parse(settings, fields)
	if strings.ContainsFunc(c.Token, func(r rune) bool { return r < ' ' || r > '~' }) {
		errs.Add("token: the value is not valid in an HTTP header. Remove line breaks and other characters " +
			"that are not printable ASCII")
	}
	// A secret that is still encrypted cannot be parsed.
	if c.Secret != "" && !entry.IsSealed(c.Secret) {
		var err error
		if c.signer, err = standardwebhooks.NewWebhook(c.Secret); err != nil {
			errs.Add("secret: the value must be the prefix whsec_ plus a base64 key. " +
				"To create a secret, run `echo whsec_$(openssl rand -base64 32)`")
		}
	}
	c.TLS = trust.TLSConfig(errs, errPinMismatch)
	c.http = httpclient.New(httpclient.Options{Dial: dial, TLS: c.TLS})
}

// Probe connects to a URL and verifies its certificate, but sends no request.
func (c *Client) Probe(ctx context.Context, target *url.URL) error {
	if err := c.http.Transport.(*httpclient.Transport).Probe(ctx, target); err != nil {
		return ConnectionFailure(target.Host, err)
	}
	return nil
}

// ParseURL parses the value of a setting as an HTTP or HTTPS URL without credentials. If the value
// is invalid, it adds an error to errs and returns an empty URL.
func ParseURL(errs *options.Errors, setting, text string) *url.URL {
	u, err := url.Parse(text)
	isHTTP := err == nil && (u.Scheme == "http" || u.Scheme == "https")
	switch {
	case !isHTTP || u.Hostname() == "":
		errs.Add("%s: the URL is missing or invalid. Use the form https://HOST/PATH or http://HOST/PATH", setting)
	case u.User != nil:
		errs.Add("%s: the URL must not contain a user name or password. "+
			"Put credentials in their own settings, which are stored encrypted", setting)
	default:
		return u
	}
	return &url.URL{}
}

// Failure is the error of a request that did not succeed.
type Failure struct {
	Text   string
	Status int           // Status is the HTTP status of the response, or 0 if there was none.
	Final  bool          // Final means that a retry will fail in the same way until an operator corrects something.
	Wait   time.Duration // Wait is the delay that the response requests in its Retry-After header.
}

func (f *Failure) Error() string { return f.Text }

// ConnectionFailure converts the error of a connection to host into a [Failure]. An untrusted
// certificate is final, and any other error can be retried.
func ConnectionFailure(host string, err error) *Failure {
	if errors.Is(err, errPinMismatch) || errors.As(err, new(*tls.CertificateVerificationError)) {
		return &Failure{
			Text: fmt.Sprintf("the certificate of %s is not trusted. "+
				"Check the certificate against your `ca_file`, `cert_sha256` or `spki_sha256` setting. "+
				"TLS error: %v", host, err),
			Final: true,
		}
	}
	// Quoted text in the error came from the server and may echo the request, so it is cut off.
	cause, _, _ := strings.Cut(err.Error(), ` "`)
	return &Failure{Text: host + " did not respond: " + cause}
}

// Request is one HTTP request for [Client.Do].
type Request struct {
	Method         string
	URL            *url.URL
	ContentType    string // ContentType is the media type of Body.
	Body           []byte
	IdempotencyKey string // IdempotencyKey must stay the same when the request is repeated. It may be empty.
	Response       any    // Response, if it is not nil, receives the decoded JSON body of the response.

	// PendingStatuses lists the statuses that mean "not finished yet". They are failures that are
	// not final.
	PendingStatuses []int
}

// NewEventRequest returns the request for an event in the structured mode of CloudEvents 1.0. data
// must consist of strings and numbers, so that it can be encoded as JSON.
func NewEventRequest(to *url.URL, id, source, kind, subject string, data any) Request {
	body, _ := json.Marshal(map[string]any{
		"specversion":     "1.0",
		"id":              id,
		"source":          source,
		"type":            kind,
		"subject":         subject,
		"time":            time.Now().UTC().Format(time.RFC3339),
		"datacontenttype": "application/json",
		"data":            data,
	})
	return Request{
		Method:         http.MethodPost,
		URL:            to,
		ContentType:    "application/cloudevents+json",
		Body:           body,
		IdempotencyKey: id,
	}
}

const maxResponseBytes = 16 << 20

// Do sends a request once. For a 2xx response, it returns a text that names the host and the
// status. Any error is a [*Failure]. Connection errors, pending statuses, 408, 429 and 5xx can be
// retried. Redirects, other 4xx statuses and an undecodable body are final.
func (c *Client) Do(ctx context.Context, r Request) (string, error) {
	request, err := http.NewRequestWithContext(ctx, r.Method, r.URL.String(), bytes.NewReader(r.Body))
	if err != nil {
		return "", &Failure{Text: "cannot create an HTTP request for the configured URL", Final: true}
	}
	c.setHeaders(request, r)
	response, err := c.http.Do(request)
	if err != nil {
		return "", ConnectionFailure(r.URL.Host, errors.Unwrap(err))
	}
	defer func() { _ = response.Body.Close() }()
	status := response.StatusCode
	failure := &Failure{
		Text:   fmt.Sprintf("%s returned %d %s", r.URL.Host, status, http.StatusText(status)),
		Status: status,
	}
	switch {
	case slices.Contains(r.PendingStatuses, status):
		// The server has not finished yet, so the failure is not final.
	case status/100 == 2:
		body := io.LimitReader(response.Body, maxResponseBytes)
		if r.Response == nil || json.NewDecoder(body).Decode(r.Response) == nil {
			return failure.Text, nil
		}
		failure.Text += ", but the response is not the expected JSON. Check the configured URL"
		failure.Final = true
	case status/100 == 3:
		failure.Text += ". Redirects are not followed, so configure the final URL"
		failure.Final = true
	case status < 500 && status != http.StatusTooManyRequests && status != http.StatusRequestTimeout:
		failure.Text += ". Check that server's log for the cause"
		failure.Final = true
	}
	if seconds, err := strconv.ParseUint(response.Header.Get("Retry-After"), 10, 16); err == nil {
		failure.Wait = time.Duration(seconds) * time.Second
	} else if at, err := http.ParseTime(response.Header.Get("Retry-After")); err == nil {
		failure.Wait = time.Until(at)
	}
	return "", failure
}

// setHeaders adds the content type, the idempotency key, the credentials and the Standard Webhooks
// signature to a request, as far as they are set. A token takes precedence over a user name.
func (c *Client) setHeaders(request *http.Request, r Request) {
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
