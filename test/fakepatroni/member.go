// Package fakepatroni plays more Patroni members than a machine could run: each makes Patroni's own JSON calls, from an address
// of its own on loopback, over one connection for calls and one for its watch.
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

// callTime is what Patroni gives one of three servers before it turns to the next.
const callTime = 3300 * time.Millisecond

// Member is one Patroni. Set the fields before the counters, then call Run.
type Member struct {
	Cluster, Name string
	Address       string      // of its host; it says that its ports are there
	Port          int         // of its REST API and its database
	Servers       []string    // host:port; it begins with the first
	TLS           *tls.Config // nil = in clear
	Primary       bool        // when it starts
	TTL, LoopWait time.Duration
	// ObserveLatency is told how long each renewal and each whole turn took, also one that failed; may be nil.
	ObserveLatency func(renewal, turn time.Duration)

	Reconnects     atomic.Bool  // it needs new connections for each turn
	PrimarySince   atomic.Int64 // since when, in Unix nanoseconds; 0 = it does not
	CompletedLoops atomic.Int64 // that went well
	LeasesLost     atomic.Int64

	server       int
	calls, watch *conn
	lease        string
	leader       atomic.Pointer[string] // as its watch has it; nil = it has no watch
	wake         chan struct{}
	watching     sync.WaitGroup
}

// Run takes turns until ctx ends, and then says no word more, as after a loss of power.
func (m *Member) Run(ctx context.Context) {
	m.wake = make(chan struct{}, 1)
	defer m.PrimarySince.Store(0)
	defer m.hangUp()
	for ctx.Err() == nil {
		next := time.After(m.LoopWait)
		if m.Reconnects.Load() {
			m.hangUp()
		}
		if err := m.turn(ctx); err != nil && !errors.Is(err, errRefused) { // Patroni stays with a server that answers
			m.hangUp()
			m.server++
			next = time.After(m.LoopWait / 10)
		} else if m.lease == "" {
			next = time.After(m.LoopWait / 2) // "waiting on etcd"
		}
		select {
		case <-ctx.Done():
		case <-next:
		case <-m.wake:
		}
	}
}

func (m *Member) turn(ctx context.Context) error {
	if m.leader.Load() == nil {
		if err := m.connect(ctx); err != nil {
			return err
		}
	}
	began := time.Now()
	err := m.renew()
	if renewal := time.Since(began); m.ObserveLatency != nil {
		defer func() { m.ObserveLatency(renewal, time.Since(began)) }()
	}
	leader := m.leader.Load()
	if err != nil || leader == nil {
		return errors.Join(err, io.EOF)
	}
	leads, role := *leader == m.Name, "replica"
	if first := m.CompletedLoops.Load() == 0; first && m.Primary { // it says so before it asks for the key
		role = "primary"
		m.rouse()
	} else if *leader == "" && !first {
		r, _ := m.calls.call("kv/txn", `{"compare":[{"key":%[1]q,"target":"CREATE","create_revision":"0"}],"success":[{"request_put":{"key":%[1]q,"value":%q,"lease":%q}}]}`, m.key("leader"), b64(m.Name), m.lease)
		leads = r.Succeeded
	}
	position := time.Now().Unix() // a database that is written to
	if leads {
		m.PrimarySince.CompareAndSwap(0, time.Now().UnixNano())
		role = "primary"
		if _, err := m.calls.call("kv/put", `{"key":%q,"value":%q}`, m.key("status"), b64(fmt.Sprintf(`{"optime":%d}`, position))); err != nil && !errors.Is(err, errRefused) {
			return err
		}
	} else {
		m.PrimarySince.Store(0)
	}
	if _, err = m.calls.call("kv/put", `{"key":%q,"value":%q,"lease":%q}`, m.key("members/"+m.Name), b64(MemberJSON(m.Address, m.Port, role, position)), m.lease); err == nil {
		m.CompletedLoops.Add(1)
	}
	return err
}

func (m *Member) renew() error {
	if m.lease != "" {
		r, err := m.calls.call("lease/keepalive", `{"ID":%q}`, m.lease)
		if err != nil && !errors.Is(err, errNotFound) || r.Result.TTL != "" {
			return err
		}
		m.LeasesLost.Add(1)
	}
	r, err := m.calls.call("lease/grant", `{"TTL":%d}`, m.TTL/time.Second)
	m.lease = r.ID
	return err
}

// connect reads the keys of the cluster, and watches them from there on.
func (m *Member) connect(ctx context.Context) (err error) {
	m.hangUp()
	if m.calls, err = m.dial(ctx); err != nil {
		return err
	}
	keys := fmt.Sprintf(`"key":%q,"range_end":%q`, m.key(""), b64("/service/"+m.Cluster+"0"))
	all, err := m.calls.call("kv/range", `{%s,"serializable":true}`, keys)
	if err != nil {
		return err
	}
	if m.watch, err = m.dial(ctx); err != nil {
		return err
	}
	stream, err := m.watch.post("watch", fmt.Sprintf(`{"create_request":{%s,"start_revision":%q,"filters":[]}}`, keys, all.Header.Revision))
	if err != nil {
		return err
	}
	leaderKey := m.key("leader")
	m.leader.Store(new(""))
	for _, kv := range all.Kvs {
		if kv.Key == leaderKey {
			m.leader.Store(new(string(kv.Value)))
		}
	}
	m.watching.Go(func() {
		defer m.leader.Store(nil)
		for d, r := json.NewDecoder(stream), (reply{}); d.Decode(&r) == nil; r = (reply{}) {
			for _, ev := range r.Result.Events {
				if ev.Kv.Key != leaderKey {
					continue
				}
				if m.leader.Store(new(string(ev.Kv.Value))); ev.Kv.Value == nil {
					m.rouse()
				}
			}
		}
	})
	return m.watch.SetDeadline(time.Time{})
}

func (m *Member) rouse() {
	select {
	case m.wake <- struct{}{}:
	default:
	}
}

func (m *Member) hangUp() {
	for _, c := range []*conn{m.calls, m.watch} {
		if c != nil {
			c.forget()
			_ = c.Close()
		}
	}
	m.watching.Wait()
}

func (m *Member) key(name string) string { return b64("/service/" + m.Cluster + "/" + name) }

func b64(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) }

func (m *Member) dial(ctx context.Context) (*conn, error) {
	plain := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(m.Address)}, Timeout: callTime}
	dial := plain.DialContext
	if m.TLS != nil {
		dial = (&tls.Dialer{NetDialer: plain, Config: m.TLS}).DialContext
	}
	c, err := dial(ctx, "tcp", m.Servers[m.server%len(m.Servers)])
	if err != nil {
		return nil, err
	}
	return &conn{c, bufio.NewReaderSize(c, 1<<10), context.AfterFunc(ctx, func() { _ = c.Close() })}, nil
}

// conn speaks HTTP/1.1 without the goroutines of an http.Client, which would take the processor from what is measured.
type conn struct {
	net.Conn
	in     *bufio.Reader
	forget func() bool // that it has to be closed with the power
}

type keyValue struct {
	Key   string
	Value []byte
}

// reply has what Patroni reads of any answer.
type reply struct {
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

func (c *conn) post(path, body string) (io.Reader, error) {
	_ = c.SetDeadline(time.Now().Add(callTime)) // a failure shows in the read
	_, _ = fmt.Fprintf(c, "POST /v3/%s HTTP/1.1\r\nHost: store\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", path, len(body), body)
	res, err := http.ReadResponse(c.in, nil)
	if err != nil {
		_ = c.Close() // a late answer would be taken for the next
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

func (c *conn) call(path, format string, args ...any) (r reply, err error) {
	body, err := c.post(path, fmt.Sprintf(format, args...))
	if err != nil {
		return r, err
	}
	raw, err := io.ReadAll(body)
	return r, errors.Join(err, json.Unmarshal(raw, &r))
}
