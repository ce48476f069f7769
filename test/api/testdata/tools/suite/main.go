// The suite makes requests from the description of the API alone, valid and broken ones, and has kin-openapi hold each answer
// against it. It reads its plan from standard input, and ends with 1 if it has found a fault.
package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/getkin/kin-openapi/openapi3"
)

type plan struct {
	Description string // path of the document
	URLs        []string
	Seed        uint64
	Requests    int // of each role
	AtATime     int
	Tokens      map[string]string // by role; "nobody" has none
	Known       map[string][]any  // values that are worth a try, by "operation.name" or by name
	Config      string            // what is declared again after a change
	NoMajority  bool
	Examples    []example // These are sent in order, before the generated requests.
}

// An example is a valid JSON request for an operation that succeeds only in a particular state.
type example struct {
	Operation, Path, Body string
}

type operation struct {
	*openapi3.Operation
	method, path string
	size         atomic.Int64 // of its last success
}

type suite struct {
	plan
	ops    []*operation
	client *http.Client

	mu     sync.Mutex
	counts map[string]map[string]int // by role, then by status
	faults map[string]int
	passed map[string]bool // operations that have had a success
}

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	s := &suite{
		client: &http.Client{Transport: &http.Transport{ForceAttemptHTTP2: true, MaxConnsPerHost: 4}},
		counts: map[string]map[string]int{},
		faults: map[string]int{},
		passed: map[string]bool{},
	}
	must(0, json.NewDecoder(os.Stdin).Decode(&s.plan))
	doc := must(openapi3.NewLoader().LoadFromFile(s.Description))
	tighten(doc)
	for path, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			s.ops = append(s.ops, &operation{Operation: op, method: method, path: path})
		}
	}
	slices.SortFunc(s.ops, func(a, b *operation) int { return cmp.Compare(a.OperationID, b.OperationID) })
	roles := slices.Sorted(maps.Keys(s.Tokens))
	for _, role := range roles {
		s.counts[role] = map[string]int{}
	}
	began := time.Now()
	for _, e := range s.Examples {
		s.sendExample(e)
	}
	var next atomic.Int64
	var all sync.WaitGroup
	for range s.AtATime {
		all.Go(func() {
			for n := int(next.Add(1)) - 1; n < s.Requests*len(roles); n = int(next.Add(1)) - 1 {
				s.try(&maker{Rand: rand.New(rand.NewPCG(s.Seed, uint64(n))), suite: s}, roles[n%len(roles)])
			}
		})
	}
	all.Wait()

	fmt.Printf("seed %d, %d operations, %d requests of each role in %.0f s\n", s.Seed, len(s.ops), s.Requests, time.Since(began).Seconds())
	for _, role := range roles {
		fmt.Printf("%-12s %s\n", role, strings.Trim(fmt.Sprint(s.counts[role]), "map[]"))
	}
	for _, op := range s.ops {
		if !s.passed[op.OperationID] {
			fmt.Println("no success:", op.OperationID)
		}
	}
	for _, fault := range slices.Sorted(maps.Keys(s.faults)) {
		fmt.Printf("FAULT, %d times: %s\n", s.faults[fault], fault)
	}
	os.Exit(min(len(s.faults), 1))
}

// sendExample sends an example as the administrator until it succeeds, because an earlier example
// may still be taking effect. It records a fault if the example never succeeds.
func (s *suite) sendExample(e example) {
	op := s.ops[slices.IndexFunc(s.ops, func(op *operation) bool { return op.OperationID == e.Operation })]
	header := http.Header{"Content-Type": {"application/json"}}
	r := &request{method: op.method, path: e.Path, body: e.Body, header: header}
	var response []byte
	for range 100 {
		if response = s.check(op, s.URLs[0], "admin", r); s.passed[e.Operation] {
			return
		}
		time.Sleep(200 * time.Millisecond)
	}
	s.faults[fmt.Sprintf("the example for %s did not succeed: %.500s", e.Operation, response)]++
}

// try generates one request and checks its response.
func (s *suite) try(m *maker, role string) {
	for m.op == nil || m.Int64N(m.op.size.Load()+1) > 4<<10 { // long answers take long to check, and are asked for less often
		m.op = pick(m, s.ops)
	}
	r := m.request()
	s.check(m.op, pick(m, s.URLs), role, r)
}

// check sends a request, records its result and any fault, and returns the body of the response.
func (s *suite) check(op *operation, url, role string, r *request) []byte {
	res, body, err := s.send(url, role, r)
	status := "unanswered"
	if err == nil {
		status, err = fmt.Sprint(res.StatusCode), s.judge(op, role, r, res, body)
	}
	writesConfig := op.method != "GET" && op.path == "/v1/config"
	if status == "200" && writesConfig && strings.Contains(string(body), `"applied":true`) {
		again := &request{method: "PUT", path: "/v1/config", body: s.Config, header: http.Header{"Content-Type": {"application/yaml"}}}
		_, _, _ = s.send(s.URLs[0], "admin", again) // If this fails, the report lists operations without a success.
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts[role][status]++
	if r.broken != "" {
		s.counts[role]["broken"]++
	}
	if status[0] == '2' {
		s.passed[op.OperationID] = true
		op.size.Store(int64(len(body)))
		s.learn(op, res, body)
	}
	if err != nil {
		what, _, _ := strings.Cut(err.Error(), "\n")
		what = fmt.Sprintf("%s %s: %.200s", op.OperationID, status, what)
		if s.faults[what]++; s.faults[what] == 1 && len(s.faults) <= 50 {
			fmt.Printf("%s\n  as %s: %s %.300s %.300v %.500s\n  answered: %.500s\n", what, role, r.method, r.target(), r.header, r.body, body)
		}
	}
	return body
}

func (s *suite) send(url, role string, r *request) (*http.Response, []byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute)
	defer cancel()
	req := must(http.NewRequestWithContext(ctx, r.method, url+r.target(), strings.NewReader(r.body)))
	if req.Header = r.header.Clone(); s.Tokens[role] != "" {
		req.Header.Set("Authorization", "Bearer "+s.Tokens[role])
	}
	res, err := s.client.Do(req)
	if err != nil {
		return nil, nil, err
	}
	defer res.Body.Close()
	if res.Header.Get("Content-Type") == "text/event-stream" { // it has no end: what has come by then is judged
		time.AfterFunc(20*time.Millisecond, cancel)
		body, _ := io.ReadAll(res.Body)
		return res, body, nil
	}
	body, err := io.ReadAll(res.Body)
	return res, body, err
}

// learn keeps what an answer has that a later request can name.
func (s *suite) learn(op *operation, res *http.Response, body []byte) {
	keep := func(name string, v any) {
		if v != "" && v != 0.0 {
			s.Known[name] = append(s.Known[name][max(0, len(s.Known[name])-10):], v)
		}
	}
	var a struct {
		Index              float64
		Next               string
		Codes              []string
		Request, Execution struct{ ID float64 }
		Info               struct{ ID string }
	}
	_ = json.Unmarshal(body, &a) // as far as it fits
	keep(op.OperationID+".If-None-Match", res.Header.Get("ETag"))
	keep(op.OperationID+".cursor", a.Next)
	keep("index", a.Index)
	keep("id", a.Request.ID)
	keep("execution", a.Execution.ID)
	keep("revoke-token.name", a.Info.ID)
	for _, code := range a.Codes {
		keep("code", code)
	}
	if op.OperationID == "get-config" {
		keep("If-Match", res.Header.Get("ETag"))
	}
}
