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

	"github.com/quorate/quorate/internal/panics"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/pool"
)

// maxAnswer is how much of an answer is searched for the text of a check.
const maxAnswer = 64 << 10

type dialer func(ctx context.Context, network, addr string) (net.Conn, error)

// job is everything that one check depends on.
type job struct {
	pool, target string
	spec         pool.CheckSpec
	addresses    []string
}

// withDefaults completes the settings of a check.
func withDefaults(c pool.CheckSpec, host string) pool.CheckSpec {
	const second = entry.Duration(time.Second)
	c.Interval, c.Timeout = cmp.Or(max(c.Interval, 0), second), cmp.Or(max(c.Timeout, 0), second)
	c.Fall, c.Rise = cmp.Or(max(c.Fall, 0), 3), cmp.Or(max(c.Rise, 0), 2)
	c.Kind = cmp.Or(c.Kind, pool.CheckTCP)
	c.Port = cmp.Or(c.Port, map[string]uint16{pool.CheckHTTP: 80, pool.CheckHTTPS: 443}[c.Kind])
	c.Host, c.Path = cmp.Or(c.Host, host), cmp.Or(c.Path, "/")
	return c
}

// once looks at a target: it is there if one of its addresses passes.
func (j *job) once(ctx context.Context, dial dialer) error {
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
				return fetch(ctx, dial, addr, &j.spec)
			})
		})
	}
	err := errors.New("the target has no address")
	for range j.addresses {
		if err = <-results; err == nil {
			return nil // the others end with ctx
		}
	}
	return err
}

// ProbeTCP returns nil if host:port takes a TCP connection.
func ProbeTCP(ctx context.Context, dial dialer, addr string) error {
	conn, err := dial(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return conn.Close()
}

// fetch asks a web server. Its certificate is not checked: whether it is the right one is
// for its clients to say, whether it answers is the question here.
func fetch(ctx context.Context, dial dialer, addr string, c *pool.CheckSpec) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.Kind+"://"+addr+c.Path, nil)
	if err != nil {
		return err
	}
	req.Host = c.Host
	_, err = ProbeHTTP(dial, &tls.Config{ServerName: c.Host, InsecureSkipVerify: true}, req, c.Status, c.BodyContains)
	return err
}

// ProbeHTTP makes a request over a connection of its own, and follows no redirect. It returns the status of the answer, if any, and
// an error unless that is want (0 = 200 to 399) and the first 64 KiB have the text. No error has the URL.
func ProbeHTTP(dial dialer, trust *tls.Config, req *http.Request, want int, text string) (status int, err error) {
	req.Header.Set("User-Agent", "quorate-check")
	client := http.Client{
		Transport:     &http.Transport{DialContext: dial, DisableKeepAlives: true, TLSClientConfig: trust},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	res, err := client.Do(req)
	if u, ok := errors.AsType[*url.Error](err); ok {
		return 0, u.Err
	} else if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	if status = res.StatusCode; status != want && (want != 0 || status < 200 || status > 399) {
		return status, fmt.Errorf("unexpected HTTP status %d", status)
	}
	if text == "" {
		return status, nil
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxAnswer))
	switch {
	case strings.Contains(string(body), text):
		return status, nil
	case err != nil:
		return status, err
	}
	return status, fmt.Errorf("the response body does not contain %q", text)
}
