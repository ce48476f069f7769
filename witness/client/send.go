package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/api"
)

// maxResponseBytes limits how much of a response body is read.
const maxResponseBytes = 16 << 20

// Request is one HTTP request to the API.
type Request struct {
	Method string // An HTTP method, such as GET.
	Path   string // It starts with /v1/ and may have a query.
	Body   []byte // It is sent as JSON, unless Header has another Content-Type.
	// Header may be nil. Its entries replace the headers that the client would set.
	Header http.Header
}

// Send sends one request to the witness at a URL, and returns its response whatever the status is.
// The caller must close the body. An error means that no response arrived. Use [CheckResponse] to
// turn a failure status into an error.
func (c *Client) Send(ctx context.Context, witness string, r Request) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, r.Method, witness+r.Path, bytes.NewReader(r.Body))
	if err != nil {
		return nil, err
	}
	if c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	}
	if r.Body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	maps.Copy(req.Header, r.Header)
	res, err := c.http.Do(req)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // The caller knows the method and the URL.
	}
	return res, err
}

// CheckResponse returns nil for a 2xx status. Otherwise it reads the body, and returns an
// [*api.Error] if a witness sent it.
func CheckResponse(res *http.Response) error {
	if res.StatusCode/100 == 2 {
		return nil
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponseBytes))
	if err != nil {
		return err
	}
	return decodeError(res.StatusCode, body)
}

// decodeError returns the [*api.Error] in the body of a failed response, or a plain error if the
// body does not contain one.
func decodeError(status int, body []byte) error {
	var refusal api.Error
	// An error page of a load balancer must not count as a refusal, which would stop all retries.
	if json.Unmarshal(body, &refusal) != nil || refusal.Code == "" {
		return fmt.Errorf("the response is not from a witness. Check the URL. The server returned status %d: %.200q",
			status, body)
	}
	return &refusal
}

// callWitness calls one witness once and returns the response body. A response from a witness
// without a quorum is an error. For a long poll, wait extends the timeout.
func (c *Client) callWitness(ctx context.Context, witness string, r Request, wait time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout+wait)
	defer cancel()
	sent := time.Now()
	res, err := c.Send(ctx, witness, r)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if isLongPoll := wait > 0; !isLongPoll {
		c.recordResponseTime(time.Since(sent), res.Header.Get(api.HeaderOverloaded) == "true")
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxResponseBytes))
	if err != nil {
		return nil, err
	}
	if res.StatusCode/100 != 2 {
		return nil, decodeError(res.StatusCode, escape.JSONStrings(body))
	}
	var meta api.Meta
	if json.Unmarshal(body, &meta) == nil && meta.ReadOnly {
		return nil, errors.New("the witness has no quorum")
	}
	return body, nil
}

// callWithRetry repeats a request until a witness with a quorum responds, all witnesses fail
// permanently, or ctx is done. It decodes the response into out.
func (c *Client) callWithRetry(ctx context.Context, r Request, wait time.Duration, out any) error {
	var lastErr error
	for delay := 100 * time.Millisecond; ; delay = retry.Backoff(delay, 2*time.Second) {
		body, err := c.hedgeAtInterval(ctx, r, wait, 0)
		if err == nil {
			return json.Unmarshal(body, out)
		}
		if IsFinal(err) || AllErrorsMatch(err, isPermanent) {
			return err
		}
		if lastErr == nil || ctx.Err() == nil { // Otherwise err would only repeat the error of ctx.
			lastErr = err
		}
		if !retry.Sleep(ctx, delay) {
			return errors.Join(context.Cause(ctx), lastErr)
		}
	}
}

// isPermanent reports whether repeating a request to the same witness is unlikely to help.
func isPermanent(err error) bool {
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	refusal, isRefused := errors.AsType[*api.Error](err)
	// The caller has used up its quota of idempotency keys, which the witnesses store for a day.
	hasNoKeysLeft := isRefused && refusal.Rule == api.RuleRequestKeys
	return isUntrusted || hasNoKeysLeft || IsAuthError(err)
}
