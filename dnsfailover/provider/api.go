package provider

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// api is the HTTP API of a provider.
type api struct {
	name   string // for errors
	base   string // URL before the path
	client *http.Client
	secret string
	sign   func(r *http.Request, body []byte) error // adds the credentials
	// explain takes what went wrong out of the body of an answer. busy marks an answer that
	// only means "later".
	explain func(body []byte) (text string, busy bool)
}

// errMissing is ErrRefused because what the request is about is not there.
var errMissing = fmt.Errorf("%w (not found)", ErrRefused)

const (
	maxAnswer = 8 << 20
	// busyTime is how long a provider is left alone that does not say how long.
	busyTime = 30 * time.Second
	maxBusy  = time.Hour
)

// call sends a request and returns the body of a good answer.
func (a *api) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, a.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, a.failed("%v", err)
	}
	r.Header.Set("User-Agent", "quorate")
	if err := a.sign(r, body); err != nil {
		return nil, a.failed("%v", err)
	}
	answer, err := a.client.Do(r)
	if err != nil {
		return nil, a.failed("%v", err)
	}
	defer func() { _ = answer.Body.Close() }()
	raw, err := io.ReadAll(io.LimitReader(answer.Body, maxAnswer))
	if err != nil {
		return nil, a.failed("%v", err)
	}
	if answer.StatusCode/100 == 2 {
		return raw, nil
	}
	return nil, a.judge(answer, raw)
}

// failed makes an error that may stand in the log for ever: without the secret, and not too long.
func (a *api) failed(format string, args ...any) error {
	return fmt.Errorf("%s: %.300s", a.name, a.masked(fmt.Sprintf(format, args...)))
}

// masked takes the secret out of a text: some repeat what they were sent.
func (a *api) masked(text string) string {
	if a.secret == "" {
		return text
	}
	return strings.ReplaceAll(text, a.secret, "********")
}

// judge makes an error of an answer that is no good one.
func (a *api) judge(answer *http.Response, raw []byte) error {
	text, busy := a.explain(raw)
	text = strings.TrimSpace(answer.Status + " " + cmp.Or(text, strings.Join(strings.Fields(string(raw)), " ")))
	switch code := answer.StatusCode; {
	case busy || code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable:
		after := busyTime
		if seconds, err := strconv.Atoi(answer.Header.Get("Retry-After")); err == nil && seconds >= 0 {
			after = min(time.Duration(min(seconds, 1e6))*time.Second, maxBusy)
		}
		return &BusyError{RetryAfter: after, Text: a.failed("the provider is busy or rate-limiting requests, retrying in %s. Its response was: %s", after, text).Error()}
	case code == http.StatusUnauthorized || code == http.StatusForbidden:
		return a.failed("the provider rejected the credentials, or they lack permission for this request: %s", text)
	case code == http.StatusNotFound:
		return fmt.Errorf("%w by %w", errMissing, a.failed("%s", text))
	case code/100 == 4:
		return fmt.Errorf("%w by %w", ErrRefused, a.failed("%s", text))
	}
	return a.failed("the request failed with HTTP status %s", text)
}

// tokenIn signs a request in JSON by a header.
func tokenIn(header, value string) func(*http.Request, []byte) error {
	return func(r *http.Request, _ []byte) error {
		r.Header.Set(header, value)
		r.Header.Set("Content-Type", "application/json")
		return nil
	}
}

// exchange is call with JSON in both directions; out may be nil.
func (a *api) exchange(ctx context.Context, method, path string, in, out any) error {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	raw, err := a.call(ctx, method, path, body)
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return a.failed("cannot parse the response: %v", err)
	}
	return nil
}

// bearer returns an API in JSON that takes the setting token, which is what, as a bearer token. explain is as in api.
func (o *options) bearer(name, address, what string, explain func([]byte) (string, bool)) *api {
	token := o.need("token", what)
	a := o.api(name, o.may("url", address), token)
	a.sign, a.explain = tokenIn("Authorization", "Bearer "+token), explain
	return a
}

// textAt explains an answer in JSON by the texts at some paths, such as error.message.
func textAt(paths ...string) func([]byte) (string, bool) {
	return func(body []byte) (string, bool) {
		var words []string
		for _, path := range paths {
			var value any
			_ = json.Unmarshal(body, &value) // what is no JSON is shown as it is
			for key := range strings.SplitSeq(path, ".") {
				object, _ := value.(map[string]any)
				value = object[key]
			}
			text, _ := value.(string)
			words = append(words, text)
		}
		return strings.TrimSpace(strings.Join(words, " ")), false
	}
}
