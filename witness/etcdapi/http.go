package etcdapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/quorate/quorate/internal/connlimit"
)

// watchPath is the only path of the JSON gateway whose requests have no time limit.
const watchPath = "/v3/watch"

const (
	memberListPath = "/v3/cluster/member/list"
	rangePath      = "/v3/kv/range"
)

// maxBodyBytes bounds the body of a JSON request. It fits the largest request in base64.
const maxBodyBytes = 3 << 20

// maxUnauthenticatedBodyBytes is how much of a body is buffered before its sender must be
// authenticated.
const maxUnauthenticatedBodyBytes = 4 << 10

// splitByProtocol returns the root handler of the etcd port. It routes a request to the gRPC server
// or to the plain HTTP handler, after applying the client's memory limit and rejecting requests
// from web pages. The protocol version is not enough to decide, because curl uses HTTP/2 for JSON
// over TLS.
func (s *Server) splitByProtocol(a *api, rpc *grpc.Server, plain http.Handler) http.Handler {
	return http.HandlerFunc(func(inner http.ResponseWriter, r *http.Request) {
		w := newTimeoutWriter(inner, a.limits.WriteTimeout)
		defer w.timer.Stop()
		conn := a.connLimiter.Lookup(r.RemoteAddr)
		// Authenticate a new connection before reading the body, so that the limits of its owner
		// apply.
		if !conn.IsIdentified() && r.Method == http.MethodPost {
			conn = a.identifyConn(callContextOf(r))
		}
		if r.ProtoMajor == 2 {
			// One HTTP/2 connection can carry many requests at once, so each counts against the
			// client's memory limit. streamBytes is the fixed cost of a request, and covers headers
			// of up to smallBytes.
			cost := streamBytes + max(0, headerSize(r)-smallBytes)
			if !conn.TryReserveBytes(cost) {
				refuseStream(w, r)
				return
			}
			defer conn.AddBytes(-cost)
		}
		switch {
		case isFromWebPage(r):
			a.onDenied("", "cross-site request", r.RemoteAddr)
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(a.limits.BodyTimeout))
			writeJSONError(r.Context(), nil, nil, w, r, rpctypes.ErrGRPCPermissionDenied)
		case isGRPC(r):
			a.serveGRPC(w, r, conn, rpc)
		default:
			a.connLimiter.LimitRequestBodies(plain).ServeHTTP(w, r)
		}
		if r.ProtoMajor == 2 {
			// net/http would send buffered data after this handler returns, without a time limit
			// and without counting the memory.
			w.Flush()
		}
	})
}

// isFromWebPage reports whether a script in a browser has sent the request. Any page could use the
// browser's network position and certificate. A page of this origin can only come from DNS
// rebinding.
func isFromWebPage(r *http.Request) bool {
	postsWithOrigin := r.Method == http.MethodPost && r.Header.Get("Origin") != ""
	return postsWithOrigin || new(http.CrossOriginProtection).Check(r) != nil
}

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

// serveGRPC passes a request to the gRPC server, with a body that is read only on demand. Every
// call except a watch or a renewal stream must send exactly one message, within BodyTimeout.
func (a *api) serveGRPC(w http.ResponseWriter, r *http.Request, conn *connlimit.Conn, rpc *grpc.Server) {
	r, body := readOnDemand(r, conn)
	defer body.releaseMemory()
	if r.URL.Path != pb.Watch_Watch_FullMethodName && r.URL.Path != pb.Lease_LeaseKeepAlive_FullMethodName {
		// The only message of this call must arrive promptly. The deadline applies to this stream
		// only.
		body.singleMessage = true
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(a.limits.BodyTimeout))
	}
	rpc.ServeHTTP(w, r)
}

// headerSize returns the approximate size of the request line and the headers in bytes.
func headerSize(r *http.Request) int {
	size := len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value)
		}
	}
	return size
}

// refuseStream reports that the client has too many open requests. The response has only headers,
// because flow control would let the client hold back a body.
func refuseStream(w http.ResponseWriter, r *http.Request) {
	if !isGRPC(r) {
		w.WriteHeader(http.StatusTooManyRequests)
		return
	}
	refusal := status.Convert(rpctypes.ErrGRPCRequestTooManyRequests)
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set("Grpc-Status", strconv.Itoa(int(refusal.Code())))
	w.Header().Set("Grpc-Message", refusal.Message())
}

// newHTTPHandler returns the handler for everything except gRPC: the JSON gateway under /v3/, and
// the public endpoints such as /health.
func (s *Server) newHTTPHandler(a *api, gateway http.Handler) http.Handler {
	mux := http.NewServeMux()
	v3 := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A witness without a Raft leader must not serve JSON clients, not even local reads,
		// because Patroni would then stay with it. The request first waits for an election to
		// finish.
		waiting, cancel := a.withRequestTimeout(r.Context())
		defer cancel()
		begin := time.Now()
		if a.needsLeader(r.URL.Path) && a.awaitLeaderForJSON(waiting, r) != nil {
			panic(http.ErrAbortHandler)
		}
		waited := time.Since(begin)
		body, err := a.readBody(w, r)
		if err != nil {
			writeJSONError(r.Context(), nil, nil, w, r, err)
			return
		}
		if r.URL.Path != watchPath {
			// Waiting for a leader and executing the request share one timeout. The time for
			// reading the body depends on the client, and has its own limit.
			ctx, cancel := context.WithTimeout(r.Context(), a.timeout-waited)
			defer cancel()
			r, w = r.WithContext(ctx), noFlushWriter{w}
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		gateway.ServeHTTP(w, r)
	})
	mux.Handle("/v3/", v3)
	mux.Handle(watchPath, s.sessions.countJSONWatches(a.batcher.countWatches(v3)))
	for path, page := range a.publicEndpoints() {
		mux.Handle("GET "+path, page)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// After the response, net/http waits for the rest of an unread body. The deadline bounds
		// that wait.
		if r.ContentLength != 0 && !strings.HasPrefix(r.URL.Path, "/v3/") {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(a.limits.BodyTimeout))
		}
		mux.ServeHTTP(w, r)
	})
}

// awaitLeaderForJSON makes a JSON request wait for a Raft leader. Reads fail at once if the leader
// has been missing for leaderGrace. Patroni always gets the full wait, which paces its retries.
func (a *api) awaitLeaderForJSON(ctx context.Context, r *http.Request) error {
	isRead := r.URL.Path == rangePath || r.URL.Path == watchPath
	if isRead && !isPatroni(r) {
		return a.leader.waitUnlessLost(ctx)
	}
	return a.leader.waitForLeader(ctx)
}

func isPatroni(r *http.Request) bool { return strings.HasPrefix(r.UserAgent(), "Patroni/") }

// needsLeader reports whether a JSON request must wait for a Raft leader.
//
// The member list is the exception. If no witness returns that list, Patroni 3.0.2 can demote the
// primary despite failsafe_mode (findings/patroni-failsafe-with-pyopenssl.sh). Patroni replaces its
// own list with the response, so a list that lacks an address is withheld: it could keep Patroni
// away from the witnesses that have a quorum.
func (a *api) needsLeader(path string) bool {
	if path != memberListPath {
		return true
	}
	members := a.backend.Members()
	lacksAddress := func(m Member) bool { return len(m.ClientURLs) == 0 }
	return len(members) < 2 || slices.ContainsFunc(members, lacksAddress)
}

// serveVersionWithLeader serves /version, but makes a starting Patroni wait until there is a Raft
// leader.
//
// Patroni requests the version only when it starts, and retries until it has the version and the
// member list. Patroni 3.0.2 exits if it gets both and then cannot create its lease. That would
// happen to every host that boots while its site is cut off.
func (a *api) serveVersionWithLeader(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := a.withRequestTimeout(r.Context())
	defer cancel()
	if isPatroni(r) && a.leader.waitForLeader(ctx) != nil {
		panic(http.ErrAbortHandler)
	}
	serveVersion(w, r)
}

// publicEndpoints returns the handlers of the HTTP endpoints that need no credentials, by path.
func (a *api) publicEndpoints() map[string]http.HandlerFunc {
	// `etcdctl check datascale` reads process_resident_memory_bytes here. All other metrics are
	// served by the HTTP API, which controls access to them.
	memory := prometheus.NewRegistry()
	memory.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return map[string]http.HandlerFunc{
		"/version": a.serveVersionWithLeader,
		"/health":  a.serveHealth,
		"/livez":   func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok\n") },
		"/readyz": func(w http.ResponseWriter, r *http.Request) {
			if err := a.awaitReadBarrier(r.Context(), false); err != nil {
				writeText(w, http.StatusServiceUnavailable, "[-]linearizable_read failed\n")
				return
			}
			writeText(w, http.StatusOK, "ok\n")
		},
		"/metrics": func(w http.ResponseWriter, r *http.Request) {
			if err := a.throttlePublicCall(callContextOf(r), nil); err != nil {
				writeJSONError(r.Context(), nil, nil, w, r, err)
				return
			}
			promhttp.HandlerFor(memory, promhttp.HandlerOpts{}).ServeHTTP(w, r)
		},
	}
}

// readBody reads the whole body of a JSON request, within maxBodyBytes and BodyTimeout. It buffers
// a long body only for an authenticated client. Afterwards it clears the read deadline, because the
// connection of a watch is read for hours.
func (a *api) readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	rc := http.NewResponseController(w)
	_ = rc.SetReadDeadline(time.Now().Add(a.limits.BodyTimeout)) // Both HTTP/1 and HTTP/2 support deadlines.
	in := http.MaxBytesReader(w, r.Body, maxBodyBytes)
	body, err := io.ReadAll(io.LimitReader(in, maxUnauthenticatedBodyBytes))
	if len(body) == maxUnauthenticatedBodyBytes {
		if _, err := a.authenticateCaller(callContextOf(r)); err != nil {
			// Without draining the body, the client may never read that it needs a new token.
			_, _ = io.Copy(io.Discard, in)
			return nil, err
		}
		body, err = io.ReadAll(io.MultiReader(bytes.NewReader(body), in))
	}
	var tooLarge *http.MaxBytesError
	switch {
	case errors.As(err, &tooLarge):
		return nil, rpctypes.ErrGRPCRequestTooLarge
	case errors.Is(err, connlimit.ErrQuotaExceeded):
		return nil, rpctypes.ErrGRPCRequestTooManyRequests
	case errors.Is(err, os.ErrDeadlineExceeded):
		panic(http.ErrAbortHandler) // A client that sends this slowly is not waiting for a response.
	case err != nil:
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	_ = rc.SetReadDeadline(time.Time{})
	return body, nil
}

// serveVersion returns the etcd version that this API claims. This is Patroni's first request, a
// GET with a body, which is discarded.
func serveVersion(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, io.LimitReader(r.Body, 1<<10))
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, `{"etcdserver":"`+Version+`","etcdcluster":"`+Version+`","storage":"`+Version+`"}`)
}

// serveHealth implements etcd's /health. The witness is healthy if it can serve a linearizable
// read. With ?serializable=true it is always healthy.
func (a *api) serveHealth(w http.ResponseWriter, r *http.Request) {
	var response struct {
		Health string `json:"health"`
		Reason string `json:"reason"`
	}
	code := http.StatusOK
	response.Health = "true"
	if err := a.awaitReadBarrier(r.Context(), r.URL.Query().Get("serializable") == "true"); err != nil {
		code = http.StatusServiceUnavailable
		response.Health = "false"
		response.Reason = "RAFT NO LEADER"
	}
	body, err := json.Marshal(response)
	if err != nil {
		panic(err) // Encoding two strings cannot fail.
	}
	writeText(w, code, string(body))
}

func writeText(w http.ResponseWriter, code int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = io.WriteString(w, body)
}
