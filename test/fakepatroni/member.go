// Package fakepatroni simulates more Patroni members than one machine could run. Each member makes
// the same etcd JSON calls as Patroni from its own loopback address. It uses one connection for
// calls and one for its watch.
package fakepatroni

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"
)

// callTimeout is how long Patroni waits for one of three servers before it tries the next.
const callTimeout = 3300 * time.Millisecond

// Member simulates one Patroni process. Set the fields from Cluster to Watchdog, then call
// [Member.Run].
type Member struct {
	Cluster, Name string
	// Address is the IP address of the member's host. The member connects from it and advertises
	// its ports there.
	Address string
	// Port is the advertised port of both the REST API and the database.
	Port int
	// Servers lists the etcd endpoints as host:port. The member starts with the first.
	Servers []string
	// TLS configures the connections to Servers. If it is nil, they are unencrypted.
	TLS *tls.Config
	// Primary makes the member start as the primary.
	Primary bool
	// TTL and LoopWait correspond to Patroni's settings ttl and loop_wait.
	TTL, LoopWait time.Duration
	// ObserveLatency, if not nil, receives the duration of each lease renewal and of the whole
	// loop iteration that contains it, even if they failed.
	ObserveLatency func(renewal, turn time.Duration)
	// Dial, if not nil, opens an unencrypted connection from a local IP address to a server.
	Dial func(ctx context.Context, local, server string) (net.Conn, error)
	// Partner is the other member of the cluster. If it is set, the primary publishes Patroni's
	// settings, and makes Partner its synchronous standby while Synchronous is true.
	Partner     string
	Synchronous atomic.Bool
	// Watchdog makes the member report that it runs as the primary only with an armed watchdog.
	Watchdog bool

	// ReconnectEachLoop makes the member open new connections for each loop iteration.
	ReconnectEachLoop atomic.Bool
	// PrimarySince is the time at which the member became primary, in Unix nanoseconds. It is 0
	// while the member is not primary.
	PrimarySince atomic.Int64
	// CompletedLoops counts the successful loop iterations.
	CompletedLoops atomic.Int64
	// LeasesLost counts the renewals that found the lease gone.
	LeasesLost atomic.Int64

	serverIndex         int
	callConn, watchConn *conn
	leaseID             string
	// leader is the value of the leader key as the watch last reported it, or "" if the key does
	// not exist. The pointer is nil while the member has no watch.
	leader   atomic.Pointer[string]
	watched  sync.Map // watched maps each encoded key of the cluster to its value.
	wake     chan struct{}
	watching sync.WaitGroup
}

// Run repeats Patroni's main loop until ctx is canceled. It then stops without releasing its lease
// or the leader key, as after a power loss.
func (m *Member) Run(ctx context.Context) {
	m.wake = make(chan struct{}, 1)
	defer m.PrimarySince.Store(0)
	defer m.closeConnections()
	for ctx.Err() == nil {
		next := time.After(m.LoopWait)
		if m.ReconnectEachLoop.Load() {
			m.closeConnections()
		}
		// Patroni stays with a server that responds, even if the response is an error.
		if err := m.runLoopOnce(ctx); err != nil && !errors.Is(err, errRefused) {
			m.closeConnections()
			m.serverIndex++
			next = time.After(m.LoopWait / 10)
		} else if m.leaseID == "" {
			next = time.After(m.LoopWait / 2) // Patroni logs "waiting on etcd" here.
		}
		select {
		case <-ctx.Done():
		case <-next:
		case <-m.wake:
		}
	}
}

// runLoopOnce runs one iteration of Patroni's main loop. It renews the lease, tries to acquire the
// leader key if the key is free, and publishes the state of the member.
func (m *Member) runLoopOnce(ctx context.Context) error {
	if m.leader.Load() == nil {
		if err := m.connectAndWatch(ctx); err != nil {
			return err
		}
	}
	began := time.Now()
	err := m.renewLease()
	if renewal := time.Since(began); m.ObserveLatency != nil {
		defer func() { m.ObserveLatency(renewal, time.Since(began)) }()
	}
	leader := m.leader.Load()
	if err != nil || leader == nil {
		return errors.Join(err, io.EOF)
	}
	isPrimary, role := *leader == m.Name, "replica"
	target := m.switchoverTarget()
	mustYield := target != "" && target != m.Name
	if isPrimary && mustYield {
		return m.releaseLeaderKey()
	}
	// An initial primary announces its role first, and requests the leader key in the next
	// iteration.
	if isFirstLoop := m.CompletedLoops.Load() == 0; isFirstLoop && m.Primary {
		role = "primary"
		m.wakeLoop()
	} else if *leader == "" && !isFirstLoop && !mustYield {
		r, _ := m.callConn.callJSON("kv/txn", `{"compare":[{"key":%[1]q,"target":"CREATE","create_revision":"0"}],`+
			`"success":[{"request_put":{"key":%[1]q,"value":%q,"lease":%q}}]}`, m.encodeKey("leader"),
			encodeBase64(m.Name), m.leaseID)
		isPrimary = r.Succeeded
	}
	position := time.Now().Unix() // The WAL position grows, as if the database received writes.
	if isPrimary {
		m.PrimarySince.CompareAndSwap(0, time.Now().UnixNano())
		role = "primary"
		status := encodeBase64(fmt.Sprintf(`{"optime":%d}`, position))
		_, err := m.callConn.callJSON("kv/put", `{"key":%q,"value":%q}`, m.encodeKey("status"), status)
		if err == nil && target == m.Name {
			err = m.putIfDifferent("failover", "{}")
		}
		if err == nil {
			err = m.maintainSettings()
		}
		if err != nil && !errors.Is(err, errRefused) {
			return err
		}
	} else {
		m.PrimarySince.Store(0)
	}
	memberKey := m.encodeKey("members/" + m.Name)
	document := MemberJSON(m.Address, m.Port, role, position)
	if m.Watchdog {
		document = withWatchdogTag(document)
	}
	memberValue := encodeBase64(document)
	_, err = m.callConn.callJSON("kv/put", `{"key":%q,"value":%q,"lease":%q}`, memberKey, memberValue, m.leaseID)
	if err == nil {
		m.CompletedLoops.Add(1)
	}
	return err
}

// renewLease renews the member's lease. It requests a new lease if the member has none, or if the
// server no longer knows the old one.
func (m *Member) renewLease() error {
	if m.leaseID != "" {
		r, err := m.callConn.callJSON("lease/keepalive", `{"ID":%q}`, m.leaseID)
		callFailed := err != nil && !errors.Is(err, errNotFound)
		isRenewed := r.Result.TTL != ""
		if callFailed || isRenewed {
			return err
		}
		m.LeasesLost.Add(1)
	}
	r, err := m.callConn.callJSON("lease/grant", `{"TTL":%d}`, m.TTL/time.Second)
	m.leaseID = r.ID
	return err
}

// connectAndWatch opens new connections, reads the keys of the cluster, and watches them from that
// revision on. The watch keeps m.leader up to date, and wakes the main loop when the leader key is
// deleted.
func (m *Member) connectAndWatch(ctx context.Context) (err error) {
	m.closeConnections()
	if m.callConn, err = m.dial(ctx); err != nil {
		return err
	}
	keyRange := fmt.Sprintf(`"key":%q,"range_end":%q`, m.encodeKey(""), encodeBase64("/service/"+m.Cluster+"0"))
	existing, err := m.callConn.callJSON("kv/range", `{%s,"serializable":true}`, keyRange)
	if err != nil {
		return err
	}
	if m.watchConn, err = m.dial(ctx); err != nil {
		return err
	}
	stream, err := m.watchConn.sendPost("watch",
		fmt.Sprintf(`{"create_request":{%s,"start_revision":%q,"filters":[]}}`, keyRange, existing.Header.Revision))
	if err != nil {
		return err
	}
	leaderKey := m.encodeKey("leader")
	m.leader.Store(new(""))
	m.watched.Clear()
	for _, kv := range existing.Kvs {
		m.watched.Store(kv.Key, string(kv.Value))
		if kv.Key == leaderKey {
			m.leader.Store(new(string(kv.Value)))
		}
	}
	m.watching.Go(func() {
		defer m.leader.Store(nil)
		for decoder, response := json.NewDecoder(stream), (etcdResponse{}); decoder.Decode(&response) ==
			nil; response = (etcdResponse{}) {
			for _, event := range response.Result.Events {
				m.watched.Store(event.Kv.Key, string(event.Kv.Value))
				if event.Kv.Key != leaderKey {
					continue
				}
				m.leader.Store(new(string(event.Kv.Value)))
				if event.Kv.Value == nil {
					m.wakeLoop()
				}
			}
		}
	})
	return m.watchConn.SetDeadline(time.Time{})
}

// wakeLoop makes Run start its next iteration without waiting for LoopWait. It never blocks.
func (m *Member) wakeLoop() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

// closeConnections closes both connections and waits until the watch goroutine has exited.
func (m *Member) closeConnections() {
	for _, c := range []*conn{m.callConn, m.watchConn} {
		if c != nil {
			c.stopCloseOnCancel()
			_ = c.Close()
		}
	}
	m.watching.Wait()
}

// encodeKey returns the full etcd key for one of the cluster's keys, in the base64 encoding that
// etcd's JSON API requires.
func (m *Member) encodeKey(name string) string {
	return encodeBase64("/service/" + m.Cluster + "/" + name)
}

func encodeBase64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

// dial connects from the member's address to the current server. The connection is closed when ctx
// is canceled.
func (m *Member) dial(ctx context.Context) (*conn, error) {
	plain := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(m.Address)}, Timeout: callTimeout}
	dial := plain.DialContext
	if m.TLS != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: m.TLS}).DialContext
	}
	if m.Dial != nil {
		dial = func(ctx context.Context, _, server string) (net.Conn, error) { return m.Dial(ctx, m.Address, server) }
	}
	c, err := dial(ctx, "tcp", m.Servers[m.serverIndex%len(m.Servers)])
	if err != nil {
		return nil, err
	}
	return &conn{c, bufio.NewReaderSize(c, 1<<10), context.AfterFunc(ctx, func() { _ = c.Close() })}, nil
}

// conn is an HTTP/1.1 connection to an etcd JSON API. It avoids http.Client, whose goroutines would
// take CPU time from the server that is being measured.
type conn struct {
	net.Conn
	reader *bufio.Reader
	// stopCloseOnCancel unregisters the callback that closes the connection when the context of Run
	// is canceled.
	stopCloseOnCancel func() bool
}

type keyValue struct {
	Key   string
	Value []byte
}

// etcdResponse contains the fields that Patroni reads from any etcd response.
type etcdResponse struct {
	Header    struct{ Revision string }
	ID        string
	Succeeded bool
	Kvs       []keyValue
	Result    struct {
		TTL    string
		Events []struct{ Kv keyValue }
	}
}

var errNotFound, errRefused = errors.New("not found"), errors.New("refused")

// sendPost sends a POST request to /v3/<path> and returns the response body. It returns errNotFound
// for status 404, and an error that wraps errRefused for any other status except 200.
func (c *conn) sendPost(path, body string) (io.Reader, error) {
	_ = c.SetDeadline(time.Now().Add(callTimeout)) // A failure shows up in the read below.
	_, _ = fmt.Fprintf(c,
		"POST /v3/%s HTTP/1.1\r\nHost: store\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s",
		path, len(body), body)
	res, err := http.ReadResponse(c.reader, nil)
	if err != nil {
		_ = c.Close() // A late response would be mistaken for the response to the next request.
		return nil, err
	}
	if res.StatusCode == http.StatusOK {
		return res.Body, nil
	}
	if text, _ := io.ReadAll(res.Body); res.StatusCode != http.StatusNotFound {
		return nil, fmt.Errorf("%w: %s: %s", errRefused, path, text)
	}
	return nil, errNotFound
}

// callJSON posts a request body that is built from format and args, and decodes the response.
func (c *conn) callJSON(path, format string, args ...any) (r etcdResponse, err error) {
	body, err := c.sendPost(path, fmt.Sprintf(format, args...))
	if err != nil {
		return r, err
	}
	raw, err := io.ReadAll(body)
	return r, errors.Join(err, json.Unmarshal(raw, &r))
}
