// Package agentcheck answers HAProxy's agent-check with the role of a member as the witnesses
// report it, for every kind of cluster.
//
// The server runs alongside HAProxy. A check can query only one address, and HAProxy changes
// nothing when an agent is unreachable. An agent on the member's host or on a witness would
// therefore be unreachable just when it is needed. See docs/guides/client-routing.md.
package agentcheck

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/quorate/quorate/witness/client"
)

// QueryTimeout is how long the server waits for the witnesses. HAProxy waits for an agent as long
// as its agent-inter setting, which must be longer.
const QueryTimeout = 800 * time.Millisecond

// These are the responses, as defined under agent-check in the HAProxy manual. The server uses
// "maint" and not "down", because it is the only state in which an HAProxy server can start
// (disabled) and that no health check ends.
const (
	ResponseReady     = "ready"
	ResponseMaint     = "maint"
	ResponseUnchanged = ""
)

// maxCachedRequests limits the cache, because any client that can reach the port can invent
// requests.
const maxCachedRequests = 100_000

// requestPattern matches a request, which has the form "CLUSTER ROLE MEMBER".
var requestPattern = regexp.MustCompile(`^(\w[\w.-]*) ([a-z-]+) (\w[\w.-]*)$`)

// Server answers agent checks. Its fields must not change once it is in use.
type Server struct {
	Witnesses []string // Witnesses has the URLs of the witnesses.
	Client    *client.Client
	Log       *slog.Logger

	mu    sync.Mutex
	cache map[string]cacheEntry // The key is the request line.
}

// roleResult is the relevant part of a witness's response to a role check.
type roleResult struct {
	Cluster string `json:"cluster"` // Cluster is empty in an error response.
	// Index is the Raft log index of the witness's state.
	Index uint64 `json:"index"`
	// ReadOnly means that the witness has no quorum.
	ReadOnly bool   `json:"read_only"`
	HasRole  bool   `json:"yes"`
	Text     string `json:"text"`
}

// cacheEntry is the last known result for one request.
type cacheEntry struct {
	roleResult
	// lastError is the error of the last attempt. It is kept so that an outage is logged once.
	lastError string
}

// Serve reads one request line from each connection and writes one response line. It returns nil
// when ctx is done, and closes the listener.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		conn, err := l.Accept()
		if ctx.Err() != nil {
			return nil
		} else if err != nil {
			return err
		}
		go func() {
			defer conn.Close()
			_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
			line, _ := bufio.NewReader(io.LimitReader(conn, 256)).ReadString('\n')
			fmt.Fprintln(conn, s.Respond(ctx, line))
		}()
	}
}

// Respond answers the request "CLUSTER ROLE MEMBER" with [ResponseReady] if the member has the
// role, and with [ResponseMaint] otherwise. While no witness responds, it repeats its last
// response, so that the loss of the witnesses takes no primary out of service. It returns
// [ResponseUnchanged] only if it has no result for this request yet.
func (s *Server) Respond(ctx context.Context, line string) string {
	line = strings.TrimSpace(line)
	var results []roleResult
	err := errors.New(`invalid agent check request. In haproxy.cfg, use agent-send "CLUSTER primary MEMBER\n"`)
	if match := requestPattern.FindStringSubmatch(line); match != nil {
		results, err = s.queryWitnesses(ctx, "/v1/clusters/"+match[1]+"/role/"+match[2]+"/"+match[3])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cache == nil || len(s.cache) > maxCachedRequests {
		s.cache = map[string]cacheEntry{}
	}
	previous := s.cache[line]
	current := cacheEntry{roleResult: newestResult(previous.roleResult, results)}
	if len(results) == 0 {
		current.lastError = fmt.Sprint(err)
		if previous.lastError == "" {
			s.Log.Warn(
				"cannot determine the member's role, so HAProxy keeps the member's current up or down state",
				"request", line, "err", current.lastError,
			)
		}
	} else if current.HasRole != previous.HasRole || previous.Cluster == "" || previous.lastError != "" {
		s.Log.Info(current.Text, "request", line, "use", current.HasRole, "index", current.Index)
	}
	s.cache[line] = current
	switch {
	case current.Cluster == "":
		return ResponseUnchanged
	case current.HasRole:
		return ResponseReady
	}
	return ResponseMaint
}

// newestResult returns the result from the latest state, given the cached result best and the new
// results. A witness without a quorum cannot replace a result that has a higher index. A witness
// with a quorum can replace any result that is cached or has no quorum, because the index starts
// again when the witnesses are restored.
func newestResult(best roleResult, results []roleResult) roleResult {
	bestHasQuorum := false // Only a new result can set this. The cached one does not count.
	for _, result := range results {
		hasQuorum := !result.ReadOnly
		var isBetter bool
		if bestHasQuorum {
			isBetter = hasQuorum && result.Index > best.Index
		} else {
			isBetter = hasQuorum || result.Index >= best.Index
		}
		if isBetter {
			best = result
			bestHasQuorum = hasQuorum
		}
	}
	return best
}

// queryWitnesses sends a role check to all witnesses concurrently. It returns when a majority has
// responded with a quorum, when all have responded, or after [QueryTimeout].
func (s *Server) queryWitnesses(ctx context.Context, path string) (responses []roleResult, errs error) {
	type result struct {
		roleResult
		err error
	}
	results := make(chan result, len(s.Witnesses))
	for _, w := range s.Witnesses {
		// The slowest query is not canceled, because its connection would then have to be opened
		// again each time.
		go func() {
			ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
			defer cancel()
			v, err := s.queryWitness(ctx, strings.TrimSuffix(w, "/"), path)
			results <- result{v, err}
		}()
	}
	withQuorum := 0
	for range s.Witnesses {
		r := <-results
		errs = errors.Join(errs, r.err)
		if r.err != nil {
			continue
		}
		responses = append(responses, r.roleResult)
		if !r.ReadOnly {
			withQuorum++
		}
		if withQuorum > len(s.Witnesses)/2 {
			break
		}
	}
	return responses, errs
}

// queryWitness sends a role check to one witness. Both status 200 and status 503 can carry a
// result. Any other status, or a body that names no cluster, is an error.
func (s *Server) queryWitness(ctx context.Context, witness, path string) (result roleResult, err error) {
	resp, err := s.Client.Send(ctx, witness, client.Request{Method: http.MethodGet, Path: path})
	if err != nil {
		return result, fmt.Errorf("cannot query the witness at %s: %w", witness, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	if err != nil {
		return result, err
	}
	isExpectedStatus := resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusServiceUnavailable
	if !isExpectedStatus || json.Unmarshal(body, &result) != nil || result.Cluster == "" {
		return result, fmt.Errorf("the role check %s returned %s: %.200s", witness+path, resp.Status, body)
	}
	return result, nil
}
