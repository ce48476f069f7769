package relay_test

import (
	"crypto/md5"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"hash"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/fencing/fencetest"
)

const (
	user     = "admin"
	password = fencetest.PasswordPrefix + "&of=the relay"
	mac      = "24:A4:2C:39:11:5A"
)

// fakeRelay simulates a relay of one model, based on the documentation that README.md cites. It is
// written independently of protocols.go.
type fakeRelay struct {
	model           string
	url             string
	digestAlgorithm string
	done            chan struct{}

	mu             sync.Mutex
	on             map[int]bool // on is the real state of each output.
	reported       map[int]bool // reported is the state that a device with stuck contacts assumes.
	fault          string
	stateOverride  string    // stateOverride, if set, is reported instead of the state.
	nonces         int       // nonces counts the digest nonces issued so far.
	oldestNonce    int       // oldestNonce is the oldest nonce that is still valid.
	loginsFull     bool      // loginsFull means that other clients occupy all login slots.
	loginFreeAt    time.Time // loginFreeAt is when a login slot becomes free.
	refused        int       // refused counts the logins refused since the slots were filled.
	restartEndedAt time.Time // restartEndedAt is when the latest power cycle ended.
	requests       []string  // requests records the method, path and query of each request.
}

// startRelay serves a fake relay until the test ends. The given outputs exist and are on.
func startRelay(t *testing.T, model string, outputs ...int) *fakeRelay {
	t.Helper()
	s := &fakeRelay{
		model:           model,
		on:              map[int]bool{},
		reported:        map[int]bool{},
		digestAlgorithm: "SHA-256",
		done:            make(chan struct{}),
	}
	for _, n := range outputs {
		s.on[n] = true
	}
	server := httptest.NewServer(http.HandlerFunc(s.serve))
	s.url = server.URL
	t.Cleanup(func() {
		close(s.done)
		server.CloseClientConnections()
		server.Close()
	})
	return s
}

func (s *fakeRelay) isOn(n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.on[n]
}

// powerCycle switches an output off, and on again after a delay, regardless of the commands that
// arrive in between.
func (s *fakeRelay) powerCycle(n int, after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.on[n] = false
	time.AfterFunc(after, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.on[n], s.restartEndedAt = true, time.Now()
	})
}

// restartEnd returns when the power cycle ended, or a time far in the future if it has not ended.
func (s *fakeRelay) restartEnd() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.restartEndedAt.IsZero() {
		return time.Now().Add(time.Hour)
	}
	return s.restartEndedAt
}

// serve records a request, applies the configured fault, checks the login, and passes the request
// to the handler of the model.
func (s *fakeRelay) serve(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	fault := s.fault
	s.requests = append(s.requests, r.Method+" "+r.URL.RequestURI())
	s.mu.Unlock()
	switch fault {
	case "silent":
		select {
		case <-r.Context().Done():
		case <-s.done:
		}
		return
	case "redirect":
		http.Redirect(w, r, "http://127.0.0.1:1/", http.StatusFound)
		return
	case "500":
		http.Error(w, "broken", http.StatusInternalServerError)
		return
	case "html":
		fmt.Fprint(w, "<html>please log in</html>")
		return
	case "empty":
		return
	}
	isPublic := r.URL.Path == "/shelly"
	refused := 0
	if fault == "unauthorized" {
		refused = http.StatusUnauthorized
	} else if !isPublic {
		refused = s.checkLogin(w, r)
	}
	if refused != 0 && s.model == "tasmota" {
		fmt.Fprint(w, `{"WARNING":"Need user=<username>&password=<password>"}`)
		return
	}
	if refused != 0 {
		w.WriteHeader(refused)
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	models := map[string]http.HandlerFunc{
		"shelly-gen1": s.serveShellyGen1,
		"shelly-gen2": s.serveShellyGen2,
		"tasmota":     s.serveTasmota,
		"netio":       s.serveNetio,
		"gude":        s.serveGude,
	}
	models[s.model](w, r)
	if s.fault == "vanish" && slices.Contains(slices.Collect(maps.Values(s.on)), false) {
		s.fault = "silent"
	}
}

// checkLogin returns 0 if the request has valid credentials, and otherwise the HTTP status with
// which to refuse it.
func (s *fakeRelay) checkLogin(w http.ResponseWriter, r *http.Request) int {
	u, p, _ := r.BasicAuth()
	switch s.model {
	case "tasmota":
		u, p = r.URL.Query().Get("user"), r.URL.Query().Get("password")
	case "shelly-gen2":
		return s.checkDigest(w, r)
	}
	if u == user && p == password {
		return 0
	}
	return http.StatusUnauthorized
}

// checkDigest verifies digest authentication (RFC 7616), and accepts the password in no other form.
// It returns 0 on success, 429 while no login slot is free, and otherwise 401 with a new challenge.
func (s *fakeRelay) checkDigest(w http.ResponseWriter, r *http.Request) int {
	fields := map[string]string{}
	header, isDigest := strings.CutPrefix(r.Header.Get("Authorization"), "Digest ")
	for _, field := range strings.Split(header, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		fields[name] = strings.Trim(value, `"`)
	}
	sum := func(text string) string {
		var h hash.Hash = sha256.New()
		if s.digestAlgorithm == "MD5" {
			h = md5.New()
		}
		h.Write([]byte(text))
		return hex.EncodeToString(h.Sum(nil))
	}
	realm := "shellyplug-" + strings.ToLower(strings.ReplaceAll(mac, ":", ""))
	want := sum(strings.Join([]string{
		sum(user + ":" + realm + ":" + password),
		fields["nonce"],
		fields["nc"],
		fields["cnonce"],
		"auth",
		sum(r.Method + ":" + r.URL.RequestURI()),
	}, ":"))
	s.mu.Lock()
	defer s.mu.Unlock()
	nonce, _ := strconv.Atoi(fields["nonce"])
	if isDigest && nonce >= s.oldestNonce && fields["response"] == want {
		return 0
	}
	if !isDigest && s.loginsFull && s.loginFreeAt.IsZero() {
		s.loginFreeAt = time.Now().Add(loginSlotWait)
	}
	if s.loginsFull && (isDigest || time.Now().Before(s.loginFreeAt)) {
		s.refused++
		return http.StatusTooManyRequests
	}
	s.loginsFull = false
	s.nonces++
	nonce = s.nonces
	w.Header().Set("WWW-Authenticate",
		fmt.Sprintf(`Digest qop="auth", realm="%s", nonce="%d", algorithm=%s`, realm, nonce, s.digestAlgorithm))
	return http.StatusUnauthorized
}

// loginSlotWait is how long a Shelly refuses logins when all its slots are in use. The real device
// also takes 2 s.
const loginSlotWait = 2 * time.Second

// fillLoginSlots simulates other clients taking all login slots, which invalidates the existing
// nonces. The returned function counts the logins that have been refused since then.
func (s *fakeRelay) fillLoginSlots() (refused func() int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.oldestNonce = s.nonces + 1
	s.loginsFull = true
	s.loginFreeAt = time.Time{}
	s.refused = 0
	return func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.refused
	}
}

// switchOutput switches an output, unless the configured fault prevents that.
func (s *fakeRelay) switchOutput(n int, on bool) {
	if _, exists := s.on[n]; !exists || s.fault == "lie" {
		return
	}
	if s.fault == "welded" {
		s.reported[n] = on
		return
	}
	s.on[n] = on
}

// drawnWatts returns the power that the machine on output n draws.
func (s *fakeRelay) drawnWatts(n int) float64 {
	if s.on[n] && s.fault != "zero" {
		return 181.3
	}
	return 0
}

// jsonList returns a JSON array with one value for each output number from first to the highest
// existing output.
func (s *fakeRelay) jsonList(first int, value func(n int) string) string {
	var all []string
	for n := first; n <= slices.Max(slices.Collect(maps.Keys(s.on))); n++ {
		all = append(all, value(n))
	}
	return "[" + strings.Join(all, ",") + "]"
}

// reportedState returns the JSON value that the device reports for an output: yes for on, no for
// off, or stateOverride if that is set.
func (s *fakeRelay) reportedState(n int, yes, no string) string {
	switch {
	case s.stateOverride != "":
		return s.stateOverride
	case s.fault == "welded" && !s.reported[n] && len(s.reported) > 0:
		return no
	case s.on[n]:
		return yes
	default:
		return no
	}
}

func (s *fakeRelay) serveShellyGen1(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/shelly" {
		fmt.Fprintf(w, `{"type":"SHSW-1","mac":"%s","auth":true,"num_outputs":1}`, strings.ReplaceAll(mac, ":", ""))
		return
	}
	if r.URL.Path == "/status" {
		relays := s.jsonList(0, func(n int) string {
			return fmt.Sprintf(`{"ison":%s,"has_timer":%t,"timer_remaining":0,"overpower":%t,"source":"http"}`,
				s.reportedState(n, "true", "false"), s.fault == "timer", s.fault == "error")
		})
		meters := s.jsonList(0, func(n int) string {
			return fmt.Sprintf(`{"power":%g,"overpower":0.00,"is_valid":true}`, s.drawnWatts(n))
		})
		fmt.Fprintf(w, `{"mac":"%s","relays":%s,"meters":%s,"overtemperature":false}`, strings.ReplaceAll(mac, ":", ""),
			relays, meters)
		return
	}
	n, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/relay/"))
	if _, exists := s.on[n]; err != nil || !exists {
		http.NotFound(w, r)
		return
	}
	if turn := r.URL.Query().Get("turn"); turn != "" {
		s.switchOutput(n, turn == "on")
	}
	fmt.Fprintf(w, `{"ison":%s,"has_timer":%t,"source":"http"}`, s.reportedState(n, "true", "false"),
		s.fault == "timer")
}

func (s *fakeRelay) serveShellyGen2(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/shelly" {
		fmt.Fprintf(w, `{"id":"shellyplug","mac":"%s","gen":2,"auth_en":true}`, strings.ReplaceAll(mac, ":", ""))
		return
	}
	var call struct {
		ID     int    `json:"id"`
		Method string `json:"method"`
		Params struct {
			ID int   `json:"id"`
			On *bool `json:"on"`
		} `json:"params"`
	}
	if err := json.NewDecoder(r.Body).Decode(&call); err != nil || r.URL.Path != "/rpc" {
		http.Error(w, "bad", http.StatusBadRequest)
		return
	}
	n := call.Params.ID
	if _, exists := s.on[n]; !exists {
		fmt.Fprintf(w, `{"id":%d,"error":{"code":-105,"message":"Argument 'id', value %d not found!"}}`, call.ID, n)
		return
	}
	if call.Method == "Switch.Set" && call.Params.On != nil {
		was := s.on[n]
		s.switchOutput(n, *call.Params.On)
		fmt.Fprintf(w, `{"id":%d,"src":"shelly","result":{"was_on":%t}}`, call.ID, was)
		return
	}
	more := ""
	switch s.fault {
	case "timer":
		more = `,"timer_started_at":1626942399.36,"timer_duration":60`
	case "error":
		more = `,"errors":["overtemp"]`
	}
	fmt.Fprintf(w, `{"id":%d,"src":"shelly","result":{"id":%d,"source":"http","output":%s%s,"apower":%g,`+
		`"voltage":230.1,"current":%.2f}}`,
		call.ID, n, s.reportedState(n, "true", "false"), more, s.drawnWatts(n), s.drawnWatts(n)/230)
}

func (s *fakeRelay) serveTasmota(w http.ResponseWriter, r *http.Request) {
	name, value, _ := strings.Cut(r.URL.Query().Get("cmnd"), " ")
	if name == "Status" && value == "5" {
		fmt.Fprintf(w, `{"StatusNET":{"Hostname":"plug","IPAddress":"10.0.0.9","Mac":"%s"}}`, mac)
		return
	}
	if name == "Status" && value == "8" {
		power := s.jsonList(1, func(n int) string { return fmt.Sprintf("%.0f", s.drawnWatts(n)) })
		if len(s.on) == 1 {
			power = strings.Trim(power, "[]")
		}
		fmt.Fprintf(w, `{"StatusSNS":{"Time":"2026-12-21T12:00:00","ENERGY":{"Total":0.003,"Power":%s,"Voltage":230}}}`,
			power)
		return
	}
	if number, ok := strings.CutPrefix(name, "PulseTime"); ok {
		remaining := 0
		if s.fault == "timer" {
			remaining = 70
		}
		fmt.Fprintf(w, `{"PulseTime%s":{"Set":%d,"Remaining":%d}}`, number, remaining, remaining)
		return
	}
	n, err := strconv.Atoi(strings.TrimPrefix(name, "Power"))
	if _, exists := s.on[n]; err != nil || !exists {
		fmt.Fprint(w, `{"Command":"Unknown"}`)
		return
	}
	if value != "" {
		s.switchOutput(n, value == "On")
	}
	key := fmt.Sprintf("POWER%d", n)
	if len(s.on) == 1 {
		key = "POWER"
	}
	fmt.Fprintf(w, `{"%s":%s}`, key, s.reportedState(n, `"ON"`, `"OFF"`))
}

func (s *fakeRelay) serveNetio(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/netio.json" {
		http.NotFound(w, r)
		return
	}
	if r.Method == http.MethodPost {
		var command struct{ Outputs []struct{ ID, Action int } }
		if err := json.NewDecoder(r.Body).Decode(&command); err != nil {
			http.Error(w, "bad", http.StatusBadRequest)
			return
		}
		for _, o := range command.Outputs {
			if o.Action <= 1 {
				s.switchOutput(o.ID, o.Action == 1)
			}
		}
	}
	var outputs []string
	for n := 1; n <= 8; n++ {
		if _, exists := s.on[n]; exists {
			outputs = append(outputs, fmt.Sprintf(
				`{"ID":%d,"Name":"output_%d","State":%s,"Action":6,"Delay":5000,"Current":%.0f,"Load":%.0f}`,
				n, n, s.reportedState(n, "1", "0"), 1000*s.drawnWatts(n)/230, s.drawnWatts(n),
			))
		}
	}
	fmt.Fprintf(w, `{"Agent":{"Model":"NETIO 4All","JSONVer":"2.1","SerialNumber":"%s"},"Outputs":[%s]}`,
		mac, strings.Join(outputs, ","))
}

func (s *fakeRelay) serveGude(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	if r.URL.Path != "/status.json" {
		http.NotFound(w, r)
		return
	}
	if n, err := strconv.Atoi(q.Get("p")); err == nil && q.Get("cmd") == "1" {
		s.switchOutput(n, q.Get("s") == "1")
	}
	components, _ := strconv.Atoi(q.Get("components"))
	response := map[string]json.RawMessage{}
	if components&1 != 0 {
		left := 0
		if s.fault == "timer" {
			left = 7
		}
		response["outputs"] = json.RawMessage(s.jsonList(1, func(n int) string {
			return fmt.Sprintf(
				`{"name":"Power Port %d","state":%s,"sw_cnt":8,"type":1,"batch":[%d,%d,0,0,0,0],"wdog":[0,3,null,32]}`,
				n, s.reportedState(n, "1", "0"), left, left,
			)
		}))
	}
	if components&8 != 0 {
		response["ethernet"] = json.RawMessage(fmt.Sprintf(`{"mac":%q}`, strings.ToLower(mac)))
	}
	if components&16384 != 0 {
		rows := s.jsonList(1, func(n int) string {
			return fmt.Sprintf(`[{"v":230.1},{"v":%.3f},{"v":%g}]`, s.drawnWatts(n)/230, s.drawnWatts(n))
		})
		response["sensor_values"] = json.RawMessage(
			`[{"type":1,"num":1,"values":[[{"v":230.1},{"v":9.2}]]},{"type":8,"num":8,"values":` + rows + `}]`,
		)
	}
	if components&65536 != 0 {
		response["sensor_descr"] = json.RawMessage(
			`[{"type":1,"num":1,"fields":[{"name":"Voltage","unit":"V"},{"name":"Current","unit":"A"}]},` +
				`{"type":8,"num":8,"fields":[{"name":"Voltage","unit":"V"},{"name":"Current",` +
				`"unit":"A"},{"name":"ActivePower","unit":"W"}]}]`,
		)
	}
	if err := json.NewEncoder(w).Encode(response); err != nil {
		panic(err)
	}
}

// receivedRequests returns a copy of the requests so far.
func (s *fakeRelay) receivedRequests() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.requests...)
}
