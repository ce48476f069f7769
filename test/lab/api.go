package lab

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// APIClient is a client for HTTP servers with a JSON API.
type APIClient struct {
	Client *http.Client
	Token  string // Token is an optional bearer token.
}

// APIClient returns a client that connects from inside the host. It opens a new connection for each
// request, because tests isolate and kill hosts.
func (h *Host) APIClient(timeout time.Duration, tlsConfig *tls.Config) APIClient {
	transport := &http.Transport{DialContext: h.DialContext, TLSClientConfig: tlsConfig, DisableKeepAlives: true}
	return APIClient{Client: &http.Client{Timeout: timeout, Transport: transport}}
}

// Call sends a request, and returns the status code and the body of the response. A 2xx response is
// decoded into out, unless out is nil. Any other status is not an error.
func (a APIClient) Call(ctx context.Context, method, url, body string, out any) (status int, text string, err error) {
	req, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	if a.Token != "" {
		req.Header.Set("Authorization", "Bearer "+a.Token)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	res, err := a.Client.Do(req)
	if err != nil {
		return 0, "", err
	}
	defer res.Body.Close()
	raw, err := io.ReadAll(res.Body)
	if err == nil && out != nil && res.StatusCode/100 == 2 {
		err = json.Unmarshal(raw, out)
	}
	return res.StatusCode, string(raw), err
}

// CallOK is like [APIClient.Call], but returns an error unless the status is 200.
func (a APIClient) CallOK(ctx context.Context, method, url, body string, out any) error {
	status, text, err := a.Call(ctx, method, url, body, out)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s %s: %d %s", method, url, status, text)
	}
	return err
}
