package healthcheck

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/quorate/quorate/internal/httpprobe"
	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
)

// maxBodySize is how many bytes of a response body are searched for the expected text.
const maxBodySize = 64 << 10

type dialer func(ctx context.Context, network, addr string) (net.Conn, error)

// checkJob holds all inputs of the health check of one target.
type checkJob struct {
	pool, target string
	spec         pool.CheckSpec
	addresses    []string
}

// withDefaults returns the settings of a check with defaults for those that are unset. host is the
// default host name for HTTP requests.
func withDefaults(c pool.CheckSpec, host string) pool.CheckSpec {
	const second = entry.Duration(time.Second)
	c.Interval = cmp.Or(max(c.Interval, 0), second)
	c.Timeout = cmp.Or(max(c.Timeout, 0), second)
	c.Fall = cmp.Or(max(c.Fall, 0), 3)
	c.Rise = cmp.Or(max(c.Rise, 0), 2)
	c.Kind = cmp.Or(c.Kind, pool.CheckTCP)
	c.Port = cmp.Or(c.Port, map[string]uint16{pool.CheckHTTP: 80, pool.CheckHTTPS: 443}[c.Kind])
	c.Host = cmp.Or(c.Host, host)
	c.Path = cmp.Or(c.Path, "/")
	return c
}

// checkOnce checks all addresses of the target concurrently. It returns nil as soon as one of them
// passes, and otherwise the last error.
func (j *checkJob) checkOnce(ctx context.Context, dial dialer) error {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(j.spec.Timeout))
	defer cancel()
	results := make(chan error, len(j.addresses))
	for _, address := range j.addresses {
		panics.Go(func() {
			addr := net.JoinHostPort(address, strconv.Itoa(int(j.spec.Port)))
			results <- panics.Try(func() error {
				if j.spec.Kind == pool.CheckTCP {
					return ProbeTCP(ctx, dial, addr)
				}
				return checkHTTP(ctx, dial, addr, &j.spec)
			})
		})
	}
	err := errors.New("no address is configured for the target")
	for range j.addresses {
		if err = <-results; err == nil {
			return nil // Canceling ctx ends the other checks.
		}
	}
	return err
}

// ProbeTCP returns nil if addr (host:port) accepts a TCP connection.
func ProbeTCP(ctx context.Context, dial dialer, addr string) error {
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// checkHTTP runs an HTTP or HTTPS check against one address. It does not verify the server's
// certificate, because the check only tests whether the server responds. The clients of that server
// verify its identity.
func checkHTTP(ctx context.Context, dial dialer, addr string, c *pool.CheckSpec) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Kind+"://"+addr+c.Path, nil)
	if err != nil {
		return err
	}
	req.Host = c.Host
	_, err = ProbeHTTP(dial, &tls.Config{ServerName: c.Host, InsecureSkipVerify: true}, req, c.Status, c.BodyContains)
	return err
}

// ProbeHTTP sends a request over a new connection, and follows no redirects. It returns the status
// code of the response, or 0 if there is none.
//
// It returns an error unless the status equals want and the first 64 KiB of the body contain text.
// If want is 0, any status from 200 to 399 is accepted. Errors never include the URL.
func ProbeHTTP(dial dialer, tlsConfig *tls.Config, req *http.Request, want int, text string) (status int, err error) {
	req.Header.Set("User-Agent", "quorate-check")
	client := http.Client{
		Transport: httpprobe.Wrap(&http.Transport{
			DialContext: dial, DisableKeepAlives: true, TLSClientConfig: tlsConfig,
		}),
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := client.Do(req)
	if u, ok := errors.AsType[*url.Error](err); ok {
		return 0, u.Err
	} else if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	status = res.StatusCode
	isAcceptedByDefault := want == 0 && status >= 200 && status <= 399
	if status != want && !isAcceptedByDefault {
		return status, fmt.Errorf("unexpected HTTP status %d", status)
	}
	if text == "" {
		return status, nil
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxBodySize))
	switch {
	case strings.Contains(string(body), text):
		return status, nil
	case err != nil:
		return status, err
	}
	return status, fmt.Errorf("the response body does not contain %q", text)
}
