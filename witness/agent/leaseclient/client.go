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
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

// hedgeDelay is how long the client waits for one witness before it also queries the next. It is a
// small fraction of the shortest lease.
const hedgeDelay = 200 * time.Millisecond

// maxRenewalInterval is the longest pause between two renewals that the witnesses ask for.
const maxRenewalInterval = 10 * time.Second

// Config holds the addresses of the witnesses and the credentials of the client.
type Config struct {
	Witnesses       []string `yaml:"witnesses"` // Witnesses lists the URLs of the witnesses.
	client.Identity `yaml:",inline"`

	// Dial opens a connection to a witness. If it is nil, the client connects directly from this
	// machine.
	Dial func(ctx context.Context, network, address string) (net.Conn, error) `yaml:"-" json:"-"`
}

// Client calls the lease API. It queries the witness that responded last, and the others if that
// one is slow. It is safe for concurrent use.
type Client struct {
	witnesses *client.Client
	batcher   batcher
	// shortestTTL is the shortest TTL in any response, in seconds. It is 0 before the first one.
	shortestTTL atomic.Int64
}

// New returns a client. It reads the files that the configuration names, and returns all
// configuration errors at once. It does not contact a witness.
func New(c Config) (*Client, error) {
	w, err := client.New(c.Witnesses, c.Identity, client.Options{
		HedgeDelay:    hedgeDelay,
		RetryInterval: 2 * hedgeDelay,
		KeepAlive:     true,
		Dial:          c.Dial,
	})
	if err != nil {
		return nil, err
	}
	return &Client{witnesses: w}, nil
}

// Call sends a request for the named lease. verb is "acquire", "renew" or "release", and only a
// release uses the fields of call outside LeaseRequest. The request may reach the witnesses more
// than once. Use [RefusalRule] to find out why a call was refused.
//
// Once the client has been used for several leases, it sends acquisitions and renewals in batches.
func (c *Client) Call(
	ctx context.Context, name, verb string, call api.ReleaseRequest,
) (response api.LeaseResponse, err error) {
	defer func() { c.recordTTL(response.TTL) }()
	if since, hasManyLeases := c.batcher.recordLease(name); hasManyLeases && verb != "release" {
		return c.callInBatch(ctx, since, api.BatchCall{
			Lease:        name,
			Acquire:      verb == "acquire",
			LeaseRequest: call.LeaseRequest,
		})
	}
	var body any = call.LeaseRequest
	backoff := c.renewalBackoff(0)
	if verb == "release" {
		body = call
		backoff = client.Backoff{} // Releases are rare, and a failover may be waiting for this one.
	}
	raw, err := json.Marshal(body)
	if err == nil {
		err = c.post(ctx, "/v1/leases/"+url.PathEscape(name)+"/"+verb, raw, backoff, &response)
	}
	if err == nil && response.Lease != name {
		return api.LeaseResponse{}, fmt.Errorf("the response does not mention the lease of cluster %s. "+
			"Check that the URL points to a witness", name)
	}
	return response, err
}

// EpochToken returns a signed token that names the member as the holder of the lease in the given
// epoch. The epoch is a counter that increases with every promotion. EpochToken fails if the member
// does not hold the lease in that epoch. The agent passes the token to hooks and scripts as a
// fencing token.
func (c *Client) EpochToken(ctx context.Context, name, member string, epoch uint64) (string, error) {
	var body api.EpochTokenBody
	query := url.Values{"member": {member}, "nonce": {rand.Text()}}
	path := "/v1/clusters/" + url.PathEscape(name) + "/token?" + query.Encode()
	if err := c.get(ctx, path, &body); err != nil {
		return "", err
	}
	if body.Epoch != epoch {
		return "", fmt.Errorf("this member's promotion is no longer valid. The cluster's epoch (promotion counter) "+
			"has changed from %d to %d", epoch, body.Epoch)
	}
	return body.Token, nil
}

// AloneHolder returns the lease holder if a quorum of witnesses knows that the holder acknowledges
// writes without a replica, so that all replicas are behind. Otherwise it returns "". The DRBD
// fence-peer handler uses the result to decide whether to mark the local data as outdated.
func (c *Client) AloneHolder(ctx context.Context, name string) (string, error) {
	var body struct{ Cluster api.Cluster }
	err := c.get(ctx, "/v1/clusters/"+url.PathEscape(name)+"?consistent=true", &body)
	if err != nil || body.Cluster.Mode != api.ModeAlone {
		return "", err
	}
	return body.Cluster.Primary, nil
}

// get sends a hedged GET request, and decodes the JSON response into out with its strings escaped.
func (c *Client) get(ctx context.Context, path string, out any) error {
	raw, err := c.witnesses.DoHedged(ctx, http.MethodGet, path, nil, 0)
	if err != nil {
		return err
	}
	return json.Unmarshal(escape.JSONStrings(raw), out)
}

// post is like get for the calls that members repeat all the time, and which therefore back off
// while the witnesses are overloaded.
func (c *Client) post(ctx context.Context, path string, body []byte, backoff client.Backoff, out any) error {
	request := client.Request{Method: http.MethodPost, Path: path, Body: body}
	raw, err := c.witnesses.DoHedgedWithBackoff(ctx, request, backoff)
	if err != nil {
		return err
	}
	return json.Unmarshal(escape.JSONStrings(raw), out)
}

// recordTTL records the TTL of a response, in seconds. It ignores 0.
func (c *Client) recordTTL(ttl int64) {
	for ttl > 0 {
		shortest := c.shortestTTL.Load()
		isKnown := shortest != 0 && shortest <= ttl
		if isKnown || c.shortestTTL.CompareAndSwap(shortest, ttl) {
			return
		}
	}
}

// renewalBackoff returns the backoff for renewals that take a witness the given time to process.
//
// A renewal is due after at most a third of the TTL, and a primary demotes itself after four fifths.
// The renewal thus has at least 7/15 of the TTL. The extra wait leaves more than half of that for
// another witness.
func (c *Client) renewalBackoff(work time.Duration) client.Backoff {
	ttl := time.Duration(c.shortestTTL.Load()) * time.Second
	return client.Backoff{Work: work, MaxExtraWait: ttl / 5, Deadline: ttl*4/5 - min(ttl/3, maxRenewalInterval)}
}

// RefusalRule returns the rule by which the witnesses refused a call, such as [api.RuleLeaseEnded],
// or "". A refusal of the caller's address counts only if every witness has given it, because the
// caller may reach each witness from another address.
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
