// Package agentcheck answers the agent-check of HAProxy by what the witnesses say of a member's role, for every kind of cluster.
// It runs beside HAProxy: a check can ask one address only, and HAProxy changes nothing when an agent is silent, so an agent on
// the member's host or on a witness would be silent just when it counts (docs/guides/client-routing.md).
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

// QueryTimeout is how long the witnesses are waited for. HAProxy waits for an agent as long as its agent-inter, which must be longer.
const QueryTimeout = 800 * time.Millisecond

// The answers, in the words of HAProxy's manual (agent-check). "maint" and not "down": it is the one state in which a server can
// begin (disabled), and that no health check ends.
const (
	ResponseReady     = "ready"
	ResponseMaint     = "maint"
	ResponseUnchanged = ""
)

const mostKnown = 100_000 // questions; whoever reaches the port can invent them

// question is "CLUSTER ROLE MEMBER".
var question = regexp.MustCompile(`^(\w[\w.-]*) ([a-z-]+) (\w[\w.-]*)$`)

// Server answers. Its fields must not change once it is in use.
type Server struct {
	Witnesses []string // URLs
	Client    *client.Client
	Log       *slog.Logger

	mu    sync.Mutex
	known map[string]known // by question
}

// verdict is what counts of a witness's answer to a role check.
type verdict struct {
	Cluster  string `json:"cluster"` // "" in an error
	Index    uint64 `json:"index"`
	ReadOnly bool   `json:"read_only"`
	HasRole  bool   `json:"yes"`
	Text     string `json:"text"`
}

type known struct {
	verdict
	fault string // of the last try, so that it is logged once
}

// Serve answers one line with one line on each connection, until the context ends. It closes the listener.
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

// Respond returns Use or Leave for "CLUSTER ROLE MEMBER". While no witness answers it repeats itself, so that their loss takes no
// primary down; it returns ResponseUnchanged only if none ever did.
func (s *Server) Respond(ctx context.Context, line string) string {
	line = strings.TrimSpace(line)
	var heard []verdict
	err := errors.New(`invalid agent check request. In haproxy.cfg, use agent-send "CLUSTER primary MEMBER\n"`)
	if q := question.FindStringSubmatch(line); q != nil {
		heard, err = s.askAll(ctx, "/v1/clusters/"+q[1]+"/role/"+q[2]+"/"+q[3])
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.known == nil || len(s.known) > mostKnown {
		s.known = map[string]known{}
	}
	was := s.known[line]
	now := known{verdict: newest(was.verdict, heard)}
	if len(heard) == 0 {
		if now.fault = fmt.Sprint(err); was.fault == "" {
			s.Log.Warn("cannot determine the member's role, so the HAProxy server for this member keeps its current state", "request", line, "err", now.fault)
		}
	} else if now.HasRole != was.HasRole || was.Cluster == "" || was.fault != "" {
		s.Log.Info(now.Text, "request", line, "use", now.HasRole, "index", now.Index)
	}
	s.known[line] = now
	switch {
	case now.Cluster == "":
		return ResponseUnchanged
	case now.HasRole:
		return ResponseReady
	}
	return ResponseMaint
}

// newest is the verdict of the latest state. A witness that is cut off never takes back what was known; one with a quorum may, as
// the index begins anew when the witnesses are restored.
func newest(best verdict, heard []verdict) verdict {
	sure := false
	for _, v := range heard {
		if !v.ReadOnly && (!sure || v.Index > best.Index) || !sure && v.Index >= best.Index {
			best, sure = v, !v.ReadOnly
		}
	}
	return best
}

// askAll returns when a majority has answered with a quorum, when all have answered, or after Limit.
func (s *Server) askAll(ctx context.Context, path string) (heard []verdict, faults error) {
	type result struct {
		verdict
		err error
	}
	results := make(chan result, len(s.Witnesses))
	for _, w := range s.Witnesses {
		go func() { // the slowest runs to its end, or its connection would be made anew each time
			ctx, cancel := context.WithTimeout(ctx, QueryTimeout)
			defer cancel()
			v, err := s.ask(ctx, strings.TrimSuffix(w, "/"), path)
			results <- result{v, err}
		}()
	}
	sure := 0
	for range s.Witnesses {
		r := <-results
		if faults = errors.Join(faults, r.err); r.err != nil {
			continue
		}
		if heard = append(heard, r.verdict); !r.ReadOnly {
			sure++
		}
		if sure > len(s.Witnesses)/2 {
			break
		}
	}
	return heard, faults
}

func (s *Server) ask(ctx context.Context, witness, path string) (v verdict, err error) {
	resp, err := s.Client.Send(ctx, witness, client.Request{Method: http.MethodGet, Path: path})
	if err != nil {
		return v, fmt.Errorf("cannot query the witness at %s: %w", witness, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<20))
	answers := resp.StatusCode == http.StatusOK || resp.StatusCode == http.StatusServiceUnavailable
	if err == nil && (!answers || json.Unmarshal(body, &v) != nil || v.Cluster == "") {
		err = fmt.Errorf("the role check %s returned %s: %.200s", witness+path, resp.Status, body)
	}
	return v, err
}
