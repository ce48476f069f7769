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

// APIClient is somebody who calls HTTP servers that speak JSON.
type APIClient struct {
	Client *http.Client
	Token  string // may be empty
}

// APIClient calls from inside the host, each time over a new connection: hosts are cut off and killed here.
func (h *Host) APIClient(timeout time.Duration, secure *tls.Config) APIClient {
	transport := &http.Transport{DialContext: h.DialContext, TLSClientConfig: secure, DisableKeepAlives: true}
	return APIClient{Client: &http.Client{Timeout: timeout, Transport: transport}}
}

// Call returns the status and the text of an answer. A success is decoded into out, unless that is nil. A refusal is no error.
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

// CallOK is Call for an answer that has to have the status 200.
func (a APIClient) CallOK(ctx context.Context, method, url, body string, out any) error {
	status, text, err := a.Call(ctx, method, url, body, out)
	if err == nil && status != http.StatusOK {
		err = fmt.Errorf("%s %s: %d %s", method, url, status, text)
	}
	return err
}
