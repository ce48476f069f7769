// Package redfishtree serves Redfish resources for tests of the hardware health. Its trees are
// written by hand. They follow the paths, names and quirks in recordings of real BMCs, which
// docs/dev/testing.md lists.
package redfishtree

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
)

// Password is the password of the user "quorate" on every server.
const Password = "change-me"

const root = "/redfish/v1"

// Tree maps paths below /redfish/v1 to the JSON of their resources. In the JSON, "@/Systems/1"
// stands for a link to that path.
type Tree map[string]string

// Server is a BMC that serves a tree, and whose system can be powered off.
type Server struct {
	*httptest.Server
	t testing.TB

	mu        sync.Mutex
	resources map[string]any
	requests  []string
	intercept func(w http.ResponseWriter, r *http.Request) (isHandled bool)
}

// Start serves a tree over HTTPS until the test ends. A nil listener selects a loopback port.
func Start(t testing.TB, tree Tree, listener net.Listener) *Server {
	t.Helper()
	s := &Server{t: t, resources: map[string]any{}}
	for path, text := range tree {
		resource := s.decode(text).(map[string]any)
		resource["@odata.id"] = root + path
		s.resources[path] = resource
	}
	s.Server = httptest.NewUnstartedServer(http.HandlerFunc(s.serveRequest))
	if listener != nil {
		_ = s.Listener.Close()
		s.Listener = listener
	}
	s.StartTLS()
	t.Cleanup(func() {
		s.CloseClientConnections()
		s.Close()
	})
	return s
}

// Settings returns the settings of a redfish fence device for the server.
func (s *Server) Settings() map[string]string {
	return map[string]string{
		"url":         s.URL,
		"user":        "quorate",
		"password":    Password,
		"cert_sha256": fmt.Sprintf("%x", sha256.Sum256(s.Certificate().Raw)),
	}
}

// decode parses JSON and expands its links.
func (s *Server) decode(text string) (value any) {
	if err := json.Unmarshal([]byte(text), &value); err != nil {
		s.t.Fatalf("%v in %s", err, text)
	}
	return expandLinks(value)
}

func expandLinks(value any) any {
	switch v := value.(type) {
	case string:
		if path, isLink := strings.CutPrefix(v, "@"); isLink {
			return map[string]any{"@odata.id": root + path}
		}
	case []any:
		for i := range v {
			v[i] = expandLinks(v[i])
		}
	case map[string]any:
		for name := range v {
			v[name] = expandLinks(v[name])
		}
	}
	return value
}

// Set replaces a property of a resource with a JSON value. The property is a path such as
// "PowerSupplies/1/Status", whose last element is a name.
func (s *Server) Set(path, property, value string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	parent := s.resources[path]
	names := strings.Split(property, "/")
	for _, name := range names[:len(names)-1] {
		if index, err := strconv.Atoi(name); err == nil {
			parent = parent.([]any)[index]
		} else {
			parent = parent.(map[string]any)[name]
		}
	}
	parent.(map[string]any)[names[len(names)-1]] = s.decode(value)
}

// Intercept makes the server call f first for each request. If f returns true, the server does not
// respond itself.
func (s *Server) Intercept(f func(w http.ResponseWriter, r *http.Request) (isHandled bool)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.intercept = f
}

// Refuse makes the server respond with an HTTP status to each path that contains part.
func (s *Server) Refuse(part string, status int) {
	s.Intercept(func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.Contains(r.URL.Path, part) {
			return false
		}
		w.WriteHeader(status)
		return true
	})
}

// Requests returns the method and the path of each request so far.
func (s *Server) Requests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.requests)
}

func (s *Server) serveRequest(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	s.requests = append(s.requests, r.Method+" "+r.URL.Path)
	intercept := s.intercept
	s.mu.Unlock()
	if intercept != nil && intercept(w, r) {
		return
	}
	path := strings.TrimSuffix(strings.TrimPrefix(r.URL.Path, root), "/")
	if _, password, _ := r.BasicAuth(); path != "" && password != Password {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	if system, isReset := strings.CutSuffix(path, "/Actions/ComputerSystem.Reset"); isReset {
		if body, _ := io.ReadAll(r.Body); strings.Contains(string(body), "ForceOff") {
			s.Set(system, "PowerState", `"Off"`)
		}
		w.WriteHeader(http.StatusNoContent)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.resources[path] == nil {
		w.WriteHeader(http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(s.resources[path]) // An error means that the client has disconnected.
}
