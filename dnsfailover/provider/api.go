package provider

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// api is a client for the HTTP API of a DNS provider.
type api struct {
	name   string // name identifies the provider in error messages.
	base   string // Request paths are appended to this URL.
	client *http.Client
	// secret is redacted from error messages.
	secret       string
	authenticate func(r *http.Request, body []byte) error // It adds the credentials to r.
	// parseError extracts the error message from the body of an error response. busy is true if the
	// response only means that the client should retry later.
	parseError func(body []byte) (text string, busy bool)
}

// errNotFound is an ErrRefused that means that the target of the request does not exist.
var errNotFound = fmt.Errorf("%w (not found)", ErrRefused)

const (
	maxResponseBytes = 8 << 20
	// defaultRetryAfter is the delay before a retry if a busy provider sends no valid Retry-After
	// header.
	defaultRetryAfter = 30 * time.Second
	maxRetryAfter     = time.Hour
)

// sendRequest sends an authenticated request, and returns the body of the response if its status is
// 2xx. For any other status it returns the error from classifyErrorResponse.
func (a *api) sendRequest(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	r, err := http.NewRequestWithContext(ctx, method, a.base+path, bytes.NewReader(body))
	if err != nil {
		return nil, a.errorf("%v", err)
	}
	r.Header.Set("User-Agent", "quorate")
	if err := a.authenticate(r, body); err != nil {
		return nil, a.errorf("%v", err)
	}
	response, err := a.client.Do(r)
	if err != nil {
		return nil, a.errorf("%v", err)
	}
	defer func() { _ = response.Body.Close() }()
	raw, err := io.ReadAll(io.LimitReader(response.Body, maxResponseBytes))
	if err != nil {
		return nil, a.errorf("%v", err)
	}
	if response.StatusCode/100 == 2 {
		return raw, nil
	}
	return nil, a.classifyErrorResponse(response, raw)
}

// errorf formats an error that is safe to keep in the log permanently. It adds the name of the
// provider, redacts the secret, and truncates the message to 300 characters.
func (a *api) errorf(format string, args ...any) error {
	return fmt.Errorf("%s: %.300s", a.name, a.redactSecret(fmt.Sprintf(format, args...)))
}

// redactSecret replaces the secret in text with asterisks, because some providers echo the request
// in their response.
func (a *api) redactSecret(text string) string {
	if a.secret == "" {
		return text
	}
	return strings.ReplaceAll(text, a.secret, "********")
}

// classifyErrorResponse converts a response whose status is not 2xx into an error. It returns a
// *BusyError if the provider is busy or limits the request rate. For other 4xx statuses, except
// rejected credentials, the error wraps ErrRefused, which tells the caller that nothing was
// changed.
func (a *api) classifyErrorResponse(response *http.Response, raw []byte) error {
	text, busy := a.parseError(raw)
	if text == "" {
		// The body is not in the provider's error format, so it is shown on a single line.
		text = strings.Join(strings.Fields(string(raw)), " ")
	}
	text = strings.TrimSpace(response.Status + " " + text)
	switch code := response.StatusCode; {
	case busy || code == http.StatusTooManyRequests || code == http.StatusServiceUnavailable:
		after := defaultRetryAfter
		if seconds, err := strconv.Atoi(response.Header.Get("Retry-After")); err == nil && seconds >= 0 {
			after = min(time.Duration(min(seconds, 1e6))*time.Second, maxRetryAfter)
		}
		return &BusyError{
			RetryAfter: after,
			Text: a.errorf("the provider is busy or rate-limiting requests. Quorate retries in %s. "+
				"The provider's response was: %s",
				after, text).Error(),
		}
	case code == http.StatusUnauthorized || code == http.StatusForbidden:
		return a.errorf("the provider rejected the credentials, or they lack permission for this request. "+
			"Response: %s", text)
	case code == http.StatusNotFound:
		return fmt.Errorf("%w by %w", errNotFound, a.errorf("%s", text))
	case code/100 == 4:
		return fmt.Errorf("%w by %w", ErrRefused, a.errorf("%s", text))
	}
	return a.errorf("the request failed with HTTP status %s", text)
}

// newHeaderAuthenticator returns a function for api.authenticate that sets the given credential
// header and the JSON content type.
func newHeaderAuthenticator(header, value string) func(*http.Request, []byte) error {
	return func(r *http.Request, _ []byte) error {
		r.Header.Set(header, value)
		r.Header.Set("Content-Type", "application/json")
		return nil
	}
}

// exchangeJSON sends in as the JSON body of a request, and decodes the JSON response into out. Both
// in and out may be nil.
func (a *api) exchangeJSON(ctx context.Context, method, path string, in, out any) error {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return err
		}
	}
	raw, err := a.sendRequest(ctx, method, path, body)
	if err != nil || out == nil {
		return err
	}
	if err := json.Unmarshal(raw, out); err != nil {
		return a.errorf("cannot parse the response: %v", err)
	}
	return nil
}

// newBearerAPI returns a client for a JSON API that takes the required setting "token" as a bearer
// token. address is the default for the setting "url". tokenDescription tells the user which token
// to supply if the setting is missing.
func (o *options) newBearerAPI(name, address, tokenDescription string, parseError func([]byte) (string, bool)) *api {
	token := o.takeRequired("token", tokenDescription)
	a := o.newAPI(name, o.takeOptional("url", address), token)
	a.authenticate = newHeaderAuthenticator("Authorization", "Bearer "+token)
	a.parseError = parseError
	return a
}

// newJSONErrorParser returns a function for api.parseError that joins the strings at the given
// dotted paths, such as error.message, of a JSON body. The function never reports a busy provider.
func newJSONErrorParser(paths ...string) func([]byte) (string, bool) {
	return func(body []byte) (string, bool) {
		var texts []string
		for _, path := range paths {
			var value any
			_ = json.Unmarshal(body, &value) // The caller shows the raw body if it is not JSON.
			for key := range strings.SplitSeq(path, ".") {
				object, _ := value.(map[string]any)
				value = object[key]
			}
			text, _ := value.(string)
			texts = append(texts, text)
		}
		return strings.TrimSpace(strings.Join(texts, " ")), false
	}
}
