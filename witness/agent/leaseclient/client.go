// Package leaseclient calls the lease API. One [Client] serves all leases of a program.
package leaseclient

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

// hedge is how long a witness may think before the next one is asked too: a small part of the shortest lease.
const hedge = 200 * time.Millisecond

// Config says where the witnesses are, and who asks.
type Config struct {
	Witnesses       []string `yaml:"witnesses"` // URLs
	client.Identity `yaml:",inline"`

	Dial func(ctx context.Context, network, address string) (net.Conn, error) `yaml:"-" json:"-"` // nil = from this machine
}

// Client asks the witness that answered last, and the others if that one is slow. It may be used by many at once.
type Client struct {
	witnesses *client.Client
	batcher   batcher
}

// New reads the files of the configuration, and returns all its faults at once. It calls nobody.
func New(c Config) (*Client, error) {
	w, err := client.New(c.Witnesses, c.Identity, client.Options{HedgeDelay: hedge, RetryInterval: 2 * hedge, KeepAlive: true, Dial: c.Dial})
	if err != nil {
		return nil, err
	}
	return &Client{witnesses: w}, nil
}

// Call sends acquire, renew or release. It may arrive more than once. [Rule] tells refusals apart.
func (c *Client) Call(ctx context.Context, name, verb string, call api.ReleaseRequest) (a api.LeaseResponse, err error) {
	if since, many := c.batcher.many(name); many && verb != "release" {
		return c.together(ctx, since, api.BatchCall{Lease: name, Acquire: verb == "acquire", LeaseRequest: call.LeaseRequest})
	}
	var body any = call.LeaseRequest
	if verb == "release" {
		body = call
	}
	raw, err := json.Marshal(body)
	if err == nil {
		err = c.do(ctx, http.MethodPost, "/v1/leases/"+url.PathEscape(name)+"/"+verb, raw, &a)
	}
	if err == nil && a.Lease != name {
		return api.LeaseResponse{}, fmt.Errorf("the response does not mention the requested lease %s. Check that the URL points to a witness", name)
	}
	return a, err
}

// EpochToken returns the signed token of the member, if that holds the lease in this epoch.
func (c *Client) EpochToken(ctx context.Context, name, member string, epoch uint64) (string, error) {
	var body api.EpochTokenBody
	query := url.Values{"member": {member}, "nonce": {rand.Text()}}
	if err := c.do(ctx, http.MethodGet, "/v1/clusters/"+url.PathEscape(name)+"/token?"+query.Encode(), nil, &body); err != nil {
		return "", err
	}
	if body.Epoch != epoch {
		return "", fmt.Errorf("the primary may have changed. The witness returned a token for epoch %d, "+
			"but this member was promoted in epoch %d", body.Epoch, epoch)
	}
	return body.Token, nil
}

// AloneHolder returns the holder if a quorum knows that it acknowledges writes by itself, so that all other copies are behind; else "".
func (c *Client) AloneHolder(ctx context.Context, name string) (string, error) {
	var body struct{ Cluster api.Cluster }
	err := c.do(ctx, http.MethodGet, "/v1/clusters/"+url.PathEscape(name)+"?consistent=true", nil, &body)
	if err != nil || body.Cluster.Mode != api.ModeAlone {
		return "", err
	}
	return body.Cluster.Primary, nil
}

func (c *Client) do(ctx context.Context, method, path string, body []byte, out any) error {
	raw, err := c.witnesses.DoHedged(ctx, method, path, body, 0)
	if err != nil {
		return err
	}
	return json.Unmarshal(escape.JSONStrings(raw), out)
}

// RefusalRule returns the rule by which the witnesses refused a call, such as [lease.RuleEnded], or "".
// A refusal of the caller's address counts only if every witness has given it, because the caller may
// reach each witness from another address.
func RefusalRule(err error) string {
	first, ok := errors.AsType[*api.Error](err)
	if !ok {
		return ""
	}
	if client.IsFinal(err) {
		return first.Rule
	}
	agrees := func(err error) bool {
		e, ok := errors.AsType[*api.Error](err)
		return ok && e.Code == api.CodeForbidden && e.Rule == first.Rule
	}
	if client.AllErrorsMatch(err, agrees) {
		return first.Rule
	}
	return ""
}
