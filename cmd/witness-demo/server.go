package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/quorate/quorate/internal/retry"
)

// serve opens the member's ports: Patroni's REST API, the database, which speaks HTTP, and
// counterPort.
func (m *member) serve(ctx context.Context) (stop func(), err error) {
	mux := http.NewServeMux()
	handleJSON(mux, "POST /commit", func(ctx context.Context, row int64) (string, error) {
		return m.name, m.storage.commit(ctx, row)
	})
	handleJSON(mux, "POST /replicate", func(ctx context.Context, standby position) (batch, error) {
		if standby.IsReadReplica {
			return m.storage.nextBatch(ctx, standby)
		}
		// The primary's loop uses lastPulled to tell whether the standby is streaming. If the
		// standby is not synchronous yet, the loop is woken to make it so.
		m.lastPulled.Store(time.Now().UnixNano())
		if _, isPrimary, syncStandby := m.storage.state(); isPrimary && syncStandby == "" {
			m.wakeLoop()
		}
		return m.storage.nextBatch(ctx, standby)
	})
	mux.HandleFunc("GET /", func(w http.ResponseWriter, _ *http.Request) {
		end, isPrimary, _ := m.storage.state()
		_, _ = fmt.Fprintf(w, `{"state":"running","role":%q,"xlog":{"location":%d}}`, roleName(isPrimary), end.Length)
	})
	counters, err := m.listen(ctx, counterPort)
	if err != nil {
		return nil, err
	}
	go m.serveCounters(ctx, counters)
	var servers []*http.Server
	stop = func() {
		_ = counters.Close()
		for _, s := range servers {
			_ = s.Close()
		}
	}
	for _, port := range []string{apiPort, dbPort} {
		l, err := m.listen(ctx, port)
		if err != nil {
			stop()
			return nil, err
		}
		srv := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
		servers = append(servers, srv)
		go func() {
			if err := srv.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				panic(fmt.Sprintf("demo: %s stopped serving: %v", m.name, err))
			}
		}()
	}
	return stop, nil
}

// listen opens a port on the member's address.
func (m *member) listen(ctx context.Context, port string) (net.Listener, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(m.addr, port))
	if err != nil {
		return nil, fmt.Errorf("the simulated database %s cannot listen on its port: %w", m.name, err)
	}
	return l, nil
}

// replicate fetches rows from the primary while this member is a standby. Each request confirms the
// rows that were stored before it. After a failed request, the member tries its next peer.
func (m *member) replicate(ctx context.Context) {
	web := &http.Client{Timeout: loopWait / 2, Transport: &http.Transport{DialContext: m.dial}}
	defer web.CloseIdleConnections()
	for failures := 0; ctx.Err() == nil; {
		var next batch
		end, isPrimary, _ := m.storage.state()
		end.IsReadReplica = m.isReadReplica
		peer := m.peers[failures%len(m.peers)]
		if isPrimary || callDatabase(ctx, web, peer.addr, "/replicate", end, &next) != nil {
			failures++
			retry.Sleep(ctx, 50*time.Millisecond)
			continue
		}
		m.storage.applyBatch(next)
	}
}

// handleJSON registers f as an HTTP handler whose request and response bodies are JSON.
func handleJSON[In, Out any](mux *http.ServeMux, pattern string, f func(context.Context, In) (Out, error)) {
	mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		out, err := f(r.Context(), in)
		if err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(out)
	})
}

// callDatabase calls an endpoint that the member at addr has registered with handleJSON, and
// decodes the response into out.
func callDatabase(ctx context.Context, web *http.Client, addr, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	url := "http://" + net.JoinHostPort(addr, dbPort) + path
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	res, err := web.Do(req)
	if err != nil {
		return err
	}
	defer func() { _ = res.Body.Close() }()
	if res.StatusCode != http.StatusOK {
		return fmt.Errorf("%s: %s", url, res.Status)
	}
	return json.NewDecoder(res.Body).Decode(out)
}
