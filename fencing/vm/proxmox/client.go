//go:build vmclients

package proxmox

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	pve "github.com/luthermonson/go-proxmox"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/vm"
)

const (
	// maxResponseBytes is enough for the resource list of about 20,000 VMs.
	maxResponseBytes = 8 << 20
	// maxConnections limits the concurrent requests to one node during a search.
	maxConnections = 8
)

// endpoint is the API server of one configured node.
//
// Responses are decoded into the types of this package. The library's types cannot tell a missing
// field from a zero, and a missing field must never count as "not locked" or "no HA resource".
type endpoint struct {
	host      string
	transport *http.Transport
	client    *pve.Client
	timeout   time.Duration // timeout limits one request, including its complete response.
	// hasFailed is true if this node has not responded, or could not reach the node of the VM.
	hasFailed bool
}

func newEndpoint(config *vm.ProxmoxConfig, node vm.ProxmoxNode) *endpoint {
	transport := fencing.NewTransport(node.TLS, config.DialTimeout, config.CallTimeout)
	transport.MaxConnsPerHost = maxConnections
	transport.MaxIdleConnsPerHost = maxConnections
	httpClient := &http.Client{
		Transport:     limitedTransport{transport},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	return &endpoint{
		host:      strings.TrimPrefix(node.URL, "https://"),
		transport: transport,
		timeout:   config.CallTimeout,
		client: pve.NewClient(node.URL+"/api2/json",
			pve.WithHTTPClient(httpClient), pve.WithAPIToken(config.TokenID, config.Token)),
	}
}

// limitedTransport limits the size of responses, which the library would read completely.
type limitedTransport struct{ base http.RoundTripper }

func (t limitedTransport) RoundTrip(request *http.Request) (*http.Response, error) {
	response, err := t.base.RoundTrip(request)
	if err == nil {
		response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	}
	return response, err
}

// fetchData requests a path below /api2/json, and returns the data of the response.
func fetchData[T any](ctx context.Context, e *endpoint, path string) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, e.timeout)
	defer cancel()
	var data *T
	err := e.client.Get(ctx, path, &data)
	if err == nil && data == nil {
		err = errors.New("the response has no data")
	}
	if err == nil {
		return *data, nil
	}
	err = e.explainError(err)
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		err = fmt.Errorf("a Proxmox VE node did not respond in time. If the node is only slow, raise "+
			"`call_timeout`.\n%w", err)
	}
	var zero T
	return zero, err
}

// responseError means that the API responded, but that the response does not show the VM's state.
// The next request may succeed.
type responseError struct{ error }

func (e responseError) Unwrap() error { return e.error }

// explainError converts an error of the library to a [fencing.ErrPermanent], a [responseError], or
// another error if a node is unreachable.
func (e *endpoint) explainError(err error) error {
	var requestErr *url.Error
	var certificateErr *tls.CertificateVerificationError
	switch {
	case errors.Is(err, pve.ErrForbidden):
		return fmt.Errorf("%w: the API token lacks a privilege. Grant the missing privilege with `pveum acl "+
			"modify`.\n%w",
			fencing.ErrPermanent, err)
	case errors.Is(err, pve.ErrNotAuthorized):
		return fmt.Errorf("%w: %s rejected the API token. Check `token_id` and `token`, and that the token "+
			"has not expired", fencing.ErrPermanent, e.host)
	case errors.As(err, &certificateErr):
		return fmt.Errorf("%w: the certificate of %s is not trusted. Set `cert_sha256` or `ca_file`.\n%w",
			fencing.ErrPermanent, e.host, certificateErr)
	case errors.Is(err, pve.ErrNodeUnreachable):
		return fmt.Errorf("%s cannot reach the node that hosts the VM:\n%w", e.host, err)
	case errors.As(err, &requestErr):
		return fmt.Errorf("the request to %s failed:\n%w", e.host, requestErr.Err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled):
		return fmt.Errorf("the response of %s is incomplete:\n%w", e.host, err)
	}
	return responseError{err}
}

// describeError returns the text of err without the marker for permanent errors.
func describeError(err error) string {
	var described fencing.Readiness
	described.AddError(err)
	return described.Errors[0]
}

func nodePath(node string) string { return "/nodes/" + url.PathEscape(node) }

func vmPath(node string, vmid int) string { return fmt.Sprintf("%s/qemu/%d", nodePath(node), vmid) }

func taskPath(node, upid string) string { return nodePath(node) + "/tasks/" + url.PathEscape(upid) }
