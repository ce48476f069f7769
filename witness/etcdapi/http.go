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

// watchPath is the one request of the gateway that may take for ever.
const watchPath = "/v3/watch"

const (
	memberListPath = "/v3/cluster/member/list"
	rangePath      = "/v3/kv/range"
)

// maxBodyBytes bounds the body of a JSON request: the largest request in base64.
const maxBodyBytes = 3 << 20

// strangerBytes is how much of a body is kept before its sender is known.
const strangerBytes = 4 << 10

// split routes a request to the gRPC server or to the JSON gateway. The protocol version is not
// enough to decide, because curl uses HTTP/2 for JSON over TLS.
func (s *Server) split(a *api, rpc *grpc.Server, plain http.Handler) http.Handler {
	return http.HandlerFunc(func(inner http.ResponseWriter, r *http.Request) {
		w := newPatientWriter(inner, a.limits.WriteTimeout)
		defer w.expired.Stop()
		guest := a.lobby.Lookup(r.RemoteAddr)
		if !guest.IsIdentified() && r.Method == http.MethodPost {
			guest = a.welcome(asCall(r))
		}
		if r.ProtoMajor == 2 {
			cost := streamBytes + max(0, headerSize(r)-smallBytes)
			if !guest.TryReserveBytes(cost) {
				refuseStream(w, r)
				return
			}
			defer guest.AddBytes(-cost)
		}
		switch {
		case isFromWebPage(r):
			a.denied("", "cross-site request", r.RemoteAddr)
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(a.limits.BodyTimeout))
			writeError(r.Context(), nil, nil, w, r, rpctypes.ErrGRPCPermissionDenied)
		case isGRPC(r):
			a.serveGRPC(w, r, guest, rpc)
		default:
			a.lobby.LimitRequestBodies(plain).ServeHTTP(w, r)
		}
		if r.ProtoMajor == 2 {
			// net/http would send the rest after this handler, without a time limit and uncounted.
			w.Flush()
		}
	})
}

// isFromWebPage reports whether a script in a browser has sent the request. Any page could use the
// browser's network position and certificate. A page of this origin can only come from DNS rebinding.
func isFromWebPage(r *http.Request) bool {
	postsWithOrigin := r.Method == http.MethodPost && r.Header.Get("Origin") != ""
	return postsWithOrigin || new(http.CrossOriginProtection).Check(r) != nil
}

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

func (a *api) serveGRPC(w http.ResponseWriter, r *http.Request, guest *connlimit.Conn, rpc *grpc.Server) {
	r, body := readOnDemand(r, guest)
	defer body.release()
	if r.URL.Path != pb.Watch_Watch_FullMethodName && r.URL.Path != pb.Lease_LeaseKeepAlive_FullMethodName {
		// The only message of this call must arrive promptly. The deadline applies to this stream only.
		body.single = true
		_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(a.limits.BodyTimeout))
	}
	rpc.ServeHTTP(w, r)
}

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

// routes are the handlers for JSON and health checks.
func (s *Server) routes(a *api, gateway http.Handler) http.Handler {
	mux := http.NewServeMux()
	v3 := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// A node without a leader must not serve JSON clients, not even local
		// reads: Patroni would stay with it. An election is waited for.
		waiting, cancel := a.limit(r.Context())
		defer cancel()
		begin := time.Now()
		if a.needsLeader(r.URL.Path) && a.waitForLeader(waiting, r) != nil {
			panic(http.ErrAbortHandler)
		}
		waited := time.Since(begin)
		body, err := a.readBody(w, r)
		if err != nil {
			writeError(r.Context(), nil, nil, w, r, err)
			return
		}
		if r.URL.Path != watchPath {
			// One limit for waiting and answering; how long the body took is the client's
			// affair, and bounded by itself.
			ctx, cancel := context.WithTimeout(r.Context(), a.timeout-waited)
			defer cancel()
			r, w = r.WithContext(ctx), inOnePiece{w}
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		gateway.ServeHTTP(w, r)
	})
	mux.Handle("/v3/", v3)
	mux.Handle(watchPath, s.sessions.watching(v3))
	for path, page := range a.pages() {
		mux.Handle("GET "+path, page)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// net/http waits for a body that nobody has read, behind the answer.
		if r.ContentLength != 0 && !strings.HasPrefix(r.URL.Path, "/v3/") {
			_ = http.NewResponseController(w).SetReadDeadline(time.Now().Add(a.limits.BodyTimeout))
		}
		mux.ServeHTTP(w, r)
	})
}

// waitForLeader makes a JSON request wait for a Raft leader. Reads fail at once if the leader has
// been missing for leaderGrace. Patroni always gets the full wait, which paces its retries.
func (a *api) waitForLeader(ctx context.Context, r *http.Request) error {
	isRead := r.URL.Path == rangePath || r.URL.Path == watchPath
	if isRead && !isPatroni(r) {
		return a.leader.waitUnlessLost(ctx)
	}
	return a.leader.wait(ctx)
}

func isPatroni(r *http.Request) bool { return strings.HasPrefix(r.UserAgent(), "Patroni/") }

// needsLeader reports whether a JSON request must wait for a Raft leader.
//
// The member list is the exception. If Patroni 3.0.2 gets that list from nobody, it can demote the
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

// versionUnlessLeaderless makes a starting Patroni wait until there is a Raft leader.
//
// Patroni asks for the version only when it starts, and retries until it has that and the member
// list. Patroni 3.0.2 exits if it gets both and then cannot create its lease. That would happen to
// every host that boots while its site is cut off.
func (a *api) versionUnlessLeaderless(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := a.limit(r.Context())
	defer cancel()
	if isPatroni(r) && a.leader.wait(ctx) != nil {
		panic(http.ErrAbortHandler)
	}
	version(w, r)
}

// pages are what everybody may get, by path.
func (a *api) pages() map[string]http.HandlerFunc {
	// `etcdctl check datascale` reads process_resident_memory_bytes here. All other metrics
	// are at the API's address, where it is decided who may read them.
	memory := prometheus.NewRegistry()
	memory.MustRegister(collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return map[string]http.HandlerFunc{
		"/version": a.versionUnlessLeaderless,
		"/health":  a.health,
		"/livez":   func(w http.ResponseWriter, _ *http.Request) { writeText(w, http.StatusOK, "ok\n") },
		"/readyz": func(w http.ResponseWriter, r *http.Request) {
			if err := a.before(r.Context(), false); err != nil {
				writeText(w, http.StatusServiceUnavailable, "[-]linearizable_read failed\n")
				return
			}
			writeText(w, http.StatusOK, "ok\n")
		},
		"/metrics": func(w http.ResponseWriter, r *http.Request) {
			if err := a.paceStranger(asCall(r), nil); err != nil {
				writeError(r.Context(), nil, nil, w, r, err)
				return
			}
			promhttp.HandlerFor(memory, promhttp.HandlerOpts{}).ServeHTTP(w, r)
		},
	}
}

// readBody reads a whole body, which must come within the limits. A watch goes on
// reading its connection for hours afterwards, so the deadline is taken back.
func (a *api) readBody(w http.ResponseWriter, r *http.Request) ([]byte, error) {
	rc := http.NewResponseController(w)
	_ = rc.SetReadDeadline(time.Now().Add(a.limits.BodyTimeout)) // supported by both protocols
	in := http.MaxBytesReader(w, r.Body, maxBodyBytes)
	body, err := io.ReadAll(io.LimitReader(in, strangerBytes))
	if len(body) == strangerBytes {
		if _, err := a.recognise(asCall(r)); err != nil {
			_, _ = io.Copy(io.Discard, in) // or the client may never read that it needs a new token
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
		panic(http.ErrAbortHandler) // whoever sends this slowly waits for no answer
	case err != nil:
		return nil, status.Error(codes.InvalidArgument, err.Error())
	}
	_ = rc.SetReadDeadline(time.Time{})
	return body, nil
}

// version answers Patroni's first question, which is a GET with a body.
func version(w http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, io.LimitReader(r.Body, 1<<10))
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, `{"etcdserver":"`+Version+`","etcdcluster":"`+Version+`","storage":"`+Version+`"}`)
}

// health is etcd's: a linearizable read, unless ?serializable=true.
func (a *api) health(w http.ResponseWriter, r *http.Request) {
	var answer struct {
		Health string `json:"health"`
		Reason string `json:"reason"`
	}
	code := http.StatusOK
	answer.Health = "true"
	if err := a.before(r.Context(), r.URL.Query().Get("serializable") == "true"); err != nil {
		code, answer.Health, answer.Reason = http.StatusServiceUnavailable, "false", "RAFT NO LEADER"
	}
	body, err := json.Marshal(answer)
	if err != nil {
		panic(err) // two strings
	}
	writeText(w, code, string(body))
}

func writeText(w http.ResponseWriter, code int, body string) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.WriteHeader(code)
	_, _ = io.WriteString(w, body)
}
