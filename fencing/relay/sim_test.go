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

// sim is a relay of one model, after the documentation that README.md names. It is written independently of protocols.go.
type sim struct {
	model string
	url   string
	algo  string // of digest
	done  chan struct{}

	mu       sync.Mutex
	on       map[int]bool // what the outputs really do
	said     map[int]bool // what a device with stuck contacts believes
	fault    string
	answer   string    // instead of the state
	nonces   int       // given out so far
	known    int       // the oldest that is known
	crowded  bool      // others have all places for logins
	free     time.Time // when there will be one
	refused  int       // logins, since there was none
	returned time.Time // when the latest restart was over
	requests []string  // method, path and query as they arrived
}

func start(t *testing.T, model string, outputs ...int) *sim {
	t.Helper()
	s := &sim{model: model, on: map[int]bool{}, said: map[int]bool{}, algo: "SHA-256", done: make(chan struct{})}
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

func (s *sim) running(n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.on[n]
}

// restart switches an output off, and on again after a time, whatever it is told meanwhile.
func (s *sim) restart(n int, after time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.on[n] = false
	time.AfterFunc(after, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.on[n], s.returned = true, time.Now()
	})
}

// back is when a restart was over; far in the future as long as it is not.
func (s *sim) back() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.returned.IsZero() {
		return time.Now().Add(time.Hour)
	}
	return s.returned
}

func (s *sim) serve(w http.ResponseWriter, r *http.Request) {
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
	open := r.URL.Path == "/shelly"
	refused := 0
	if fault == "unauthorized" {
		refused = http.StatusUnauthorized
	} else if !open {
		refused = s.login(w, r)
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
	models := map[string]http.HandlerFunc{"shelly-gen1": s.gen1, "shelly-gen2": s.gen2, "tasmota": s.tasmota, "netio": s.netio, "gude": s.gude}
	models[s.model](w, r)
	if s.fault == "vanish" && slices.Contains(slices.Collect(maps.Values(s.on)), false) {
		s.fault = "silent"
	}
}

// login returns the status of a refusal, or 0.
func (s *sim) login(w http.ResponseWriter, r *http.Request) int {
	u, p, _ := r.BasicAuth()
	switch s.model {
	case "tasmota":
		u, p = r.URL.Query().Get("user"), r.URL.Query().Get("password")
	case "shelly-gen2":
		return s.digest(w, r)
	}
	if u == user && p == password {
		return 0
	}
	return http.StatusUnauthorized
}

// digest checks a login after RFC 7616, and refuses the password in any other form.
func (s *sim) digest(w http.ResponseWriter, r *http.Request) int {
	fields := map[string]string{}
	header, isDigest := strings.CutPrefix(r.Header.Get("Authorization"), "Digest ")
	for _, field := range strings.Split(header, ",") {
		name, value, _ := strings.Cut(strings.TrimSpace(field), "=")
		fields[name] = strings.Trim(value, `"`)
	}
	sum := func(text string) string {
		var h hash.Hash = sha256.New()
		if s.algo == "MD5" {
			h = md5.New()
		}
		h.Write([]byte(text))
		return hex.EncodeToString(h.Sum(nil))
	}
	realm := "shellyplug-" + strings.ToLower(strings.ReplaceAll(mac, ":", ""))
	want := sum(strings.Join([]string{
		sum(user + ":" + realm + ":" + password), fields["nonce"], fields["nc"], fields["cnonce"], "auth", sum(r.Method + ":" + r.URL.RequestURI()),
	}, ":"))
	s.mu.Lock()
	defer s.mu.Unlock()
	nonce, _ := strconv.Atoi(fields["nonce"])
	if isDigest && nonce >= s.known && fields["response"] == want {
		return 0
	}
	if !isDigest && s.crowded && s.free.IsZero() {
		s.free = time.Now().Add(noPlace)
	}
	if s.crowded && (isDigest || time.Now().Before(s.free)) {
		s.refused++
		return http.StatusTooManyRequests
	}
	s.crowded = false
	s.nonces++
	nonce = s.nonces
	w.Header().Set("WWW-Authenticate", fmt.Sprintf(`Digest qop="auth", realm="%s", nonce="%d", algorithm=%s`, realm, nonce, s.algo))
	return http.StatusUnauthorized
}

// noPlace is how long a Shelly gives no login when it has no place for one; 2 s in the device.
const noPlace = 2 * time.Second

// crowd lets others take all places for logins. What it returns counts the logins that were refused since.
func (s *sim) crowd() (refused func() int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known, s.crowded, s.free, s.refused = s.nonces+1, true, time.Time{}, 0
	return func() int {
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.refused
	}
}

// turn switches an output, as far as the fault allows.
func (s *sim) turn(n int, on bool) {
	if _, there := s.on[n]; !there || s.fault == "lie" {
		return
	}
	if s.fault == "welded" {
		s.said[n] = on
		return
	}
	s.on[n] = on
}

// watts is what the machine at an output takes.
func (s *sim) watts(n int) float64 {
	if s.on[n] && s.fault != "zero" {
		return 181.3
	}
	return 0
}

// list has one value for each output up to the last that is there.
func (s *sim) list(first int, value func(n int) string) string {
	var all []string
	for n := first; n <= slices.Max(slices.Collect(maps.Keys(s.on))); n++ {
		all = append(all, value(n))
	}
	return "[" + strings.Join(all, ",") + "]"
}

// state is what the device says of an output: yes or no in its own words, or nonsense.
func (s *sim) state(n int, yes, no string) string {
	switch {
	case s.answer != "":
		return s.answer
	case s.fault == "welded" && !s.said[n] && len(s.said) > 0:
		return no
	case s.on[n]:
		return yes
	default:
		return no
	}
}

func (s *sim) gen1(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/shelly" {
		fmt.Fprintf(w, `{"type":"SHSW-1","mac":"%s","auth":true,"num_outputs":1}`, strings.ReplaceAll(mac, ":", ""))
		return
	}
	if r.URL.Path == "/status" {
		relays := s.list(0, func(n int) string {
			return fmt.Sprintf(`{"ison":%s,"has_timer":%t,"timer_remaining":0,"overpower":%t,"source":"http"}`, s.state(n, "true", "false"), s.fault == "timer", s.fault == "error")
		})
		meters := s.list(0, func(n int) string { return fmt.Sprintf(`{"power":%g,"overpower":0.00,"is_valid":true}`, s.watts(n)) })
		fmt.Fprintf(w, `{"mac":"%s","relays":%s,"meters":%s,"overtemperature":false}`, strings.ReplaceAll(mac, ":", ""), relays, meters)
		return
	}
	n, err := strconv.Atoi(strings.TrimPrefix(r.URL.Path, "/relay/"))
	if _, there := s.on[n]; err != nil || !there {
		http.NotFound(w, r)
		return
	}
	if turn := r.URL.Query().Get("turn"); turn != "" {
		s.turn(n, turn == "on")
	}
	fmt.Fprintf(w, `{"ison":%s,"has_timer":%t,"source":"http"}`, s.state(n, "true", "false"), s.fault == "timer")
}

func (s *sim) gen2(w http.ResponseWriter, r *http.Request) {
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
	if _, there := s.on[n]; !there {
		fmt.Fprintf(w, `{"id":%d,"error":{"code":-105,"message":"Argument 'id', value %d not found!"}}`, call.ID, n)
		return
	}
	if call.Method == "Switch.Set" && call.Params.On != nil {
		was := s.on[n]
		s.turn(n, *call.Params.On)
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
	fmt.Fprintf(w, `{"id":%d,"src":"shelly","result":{"id":%d,"source":"http","output":%s%s,"apower":%g,"voltage":230.1,"current":%.2f}}`,
		call.ID, n, s.state(n, "true", "false"), more, s.watts(n), s.watts(n)/230)
}

func (s *sim) tasmota(w http.ResponseWriter, r *http.Request) {
	name, value, _ := strings.Cut(r.URL.Query().Get("cmnd"), " ")
	if name == "Status" && value == "5" {
		fmt.Fprintf(w, `{"StatusNET":{"Hostname":"plug","IPAddress":"10.0.0.9","Mac":"%s"}}`, mac)
		return
	}
	if name == "Status" && value == "8" {
		power := s.list(1, func(n int) string { return fmt.Sprintf("%.0f", s.watts(n)) })
		if len(s.on) == 1 {
			power = strings.Trim(power, "[]")
		}
		fmt.Fprintf(w, `{"StatusSNS":{"Time":"2026-12-21T12:00:00","ENERGY":{"Total":0.003,"Power":%s,"Voltage":230}}}`, power)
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
	if _, there := s.on[n]; err != nil || !there {
		fmt.Fprint(w, `{"Command":"Unknown"}`)
		return
	}
	if value != "" {
		s.turn(n, value == "On")
	}
	word := fmt.Sprintf("POWER%d", n)
	if len(s.on) == 1 {
		word = "POWER"
	}
	fmt.Fprintf(w, `{"%s":%s}`, word, s.state(n, `"ON"`, `"OFF"`))
}

func (s *sim) netio(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/netio.json" {
		http.NotFound(w, r)
		return
	}
	if r.Method == http.MethodPost {
		var order struct{ Outputs []struct{ ID, Action int } }
		if err := json.NewDecoder(r.Body).Decode(&order); err != nil {
			http.Error(w, "bad", http.StatusBadRequest)
			return
		}
		for _, o := range order.Outputs {
			if o.Action <= 1 {
				s.turn(o.ID, o.Action == 1)
			}
		}
	}
	var outputs []string
	for n := 1; n <= 8; n++ {
		if _, there := s.on[n]; there {
			outputs = append(outputs, fmt.Sprintf(`{"ID":%d,"Name":"output_%d","State":%s,"Action":6,"Delay":5000,"Current":%.0f,"Load":%.0f}`,
				n, n, s.state(n, "1", "0"), 1000*s.watts(n)/230, s.watts(n)))
		}
	}
	fmt.Fprintf(w, `{"Agent":{"Model":"NETIO 4All","JSONVer":"2.1","SerialNumber":"%s"},"Outputs":[%s]}`, mac, strings.Join(outputs, ","))
}

func (s *sim) gude(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	if r.URL.Path != "/status.json" {
		http.NotFound(w, r)
		return
	}
	if n, err := strconv.Atoi(q.Get("p")); err == nil && q.Get("cmd") == "1" {
		s.turn(n, q.Get("s") == "1")
	}
	components, _ := strconv.Atoi(q.Get("components"))
	answer := map[string]json.RawMessage{}
	if components&1 != 0 {
		left := 0
		if s.fault == "timer" {
			left = 7
		}
		answer["outputs"] = json.RawMessage(s.list(1, func(n int) string {
			return fmt.Sprintf(`{"name":"Power Port %d","state":%s,"sw_cnt":8,"type":1,"batch":[%d,%d,0,0,0,0],"wdog":[0,3,null,32]}`, n, s.state(n, "1", "0"), left, left)
		}))
	}
	if components&8 != 0 {
		answer["ethernet"] = json.RawMessage(fmt.Sprintf(`{"mac":%q}`, strings.ToLower(mac)))
	}
	if components&16384 != 0 {
		rows := s.list(1, func(n int) string {
			return fmt.Sprintf(`[{"v":230.1},{"v":%.3f},{"v":%g}]`, s.watts(n)/230, s.watts(n))
		})
		answer["sensor_values"] = json.RawMessage(`[{"type":1,"num":1,"values":[[{"v":230.1},{"v":9.2}]]},{"type":8,"num":8,"values":` + rows + `}]`)
	}
	if components&65536 != 0 {
		answer["sensor_descr"] = json.RawMessage(`[{"type":1,"num":1,"fields":[{"name":"Voltage","unit":"V"},{"name":"Current","unit":"A"}]},` +
			`{"type":8,"num":8,"fields":[{"name":"Voltage","unit":"V"},{"name":"Current","unit":"A"},{"name":"ActivePower","unit":"W"}]}]`)
	}
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		panic(err)
	}
}

// seen returns the requests so far.
func (s *sim) seen() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return append([]string(nil), s.requests...)
}
