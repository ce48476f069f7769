package simulated

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/must"
)

// sendRequest sends a request with the default credentials, and returns the status, JSON body and
// headers. The status is 0 if there was no response.
func sendRequest(t *testing.T, bmc *BMC, method, path, body string) (int, map[string]any, http.Header) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	req := must.Get(http.NewRequestWithContext(ctx, method, bmc.URL()+path, strings.NewReader(body)))(t)
	req.SetBasicAuth("admin", "password")
	transport := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport}).Do(req)
	if err != nil {
		return 0, nil, nil
	}
	defer resp.Body.Close()
	data, _ := io.ReadAll(resp.Body)
	var o map[string]any
	_ = json.Unmarshal(data, &o)
	return resp.StatusCode, o, resp.Header
}

const forceOff = `{"ResetType":"ForceOff"}`

// postReset posts body to the reset action of system 1, and returns the HTTP status.
func postReset(t *testing.T, bmc *BMC, body string) int {
	t.Helper()
	status, _, _ := sendRequest(t, bmc, http.MethodPost, serviceRoot+"/Systems/1/Actions/ComputerSystem.Reset", body)
	return status
}

// waitForState polls state until it returns want, and fails the test after 30 s.
func waitForState(t *testing.T, want string, state func() any) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); state() != want; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s", want)
		}
	}
}

// reportedStateFunc returns a function that reads the PowerState of system 1 over HTTP.
func reportedStateFunc(t *testing.T, bmc *BMC) func() any {
	return func() any {
		_, o, _ := sendRequest(t, bmc, http.MethodGet, serviceRoot+"/Systems/1", "")
		return o["PowerState"]
	}
}

// TestLinks follows every link from the service root, and checks that each leads to a resource
// whose @odata.id is that link.
func TestLinks(t *testing.T) {
	bmc := Start(t, Config{
		Systems: []System{{}, {ID: "blade", ActionInfo: true}},
		PDUs:    []PDU{{Groups: map[string][]string{"db1": {"A1", "A2"}}}},
	})
	seen := map[string]bool{}
	queue := []string{serviceRoot + "/"}
	for len(queue) > 0 {
		path := queue[0]
		queue = queue[1:]
		if seen[path] {
			continue
		}
		seen[path] = true
		status, o, _ := sendRequest(t, bmc, http.MethodGet, path, "")
		if status != http.StatusOK || o["@odata.id"] != path || o["@odata.type"] == nil {
			t.Errorf("%s: %d, %v", path, status, o)
		}
		queue = append(queue, collectLinks(o)...)
	}
	for _, want := range []string{
		"/Systems/blade/ResetActionInfo",
		"/Chassis/1",
		"/Managers/BMC",
		"/AccountService/Roles/Operator",
		"/SessionService/Sessions",
		"/PowerEquipment/RackPDUs/1/Outlets/A4",
		"/PowerEquipment/RackPDUs/1/OutletGroups/db1",
	} {
		if !seen[serviceRoot+want] {
			t.Errorf("%s cannot be reached from the root; reached: %v", want, seen)
		}
	}
}

// collectLinks returns all Redfish links in a decoded JSON value, at any depth.
func collectLinks(v any) (found []string) {
	switch v := v.(type) {
	case map[string]any:
		for key, child := range v {
			if s, ok := child.(string); ok && (key == "@odata.id" || key == "@Redfish.ActionInfo") {
				found = append(found, s)
			}
			found = append(found, collectLinks(child)...)
		}
	case []any:
		for _, child := range v {
			found = append(found, collectLinks(child)...)
		}
	}
	return found
}

func TestHooks(t *testing.T) {
	fail := true
	calls := make(chan string, 10)
	hook := func(name string) func(context.Context, string) error {
		return func(_ context.Context, system string) error {
			calls <- name + " " + system
			if fail {
				fail = false
				return errors.New("the process would not die")
			}
			return nil
		}
	}
	bmc := Start(t, Config{OnPowerOff: hook("off"), OnPowerOn: hook("on")})
	if status := postReset(t, bmc, forceOff); status != http.StatusNoContent {
		t.Fatal(status)
	}
	if got := <-calls; got != "off 1" {
		t.Fatal(got)
	}
	waitForState(t, On, reportedStateFunc(t, bmc))
	if bmc.Power("1") != On {
		t.Error("a system whose hook failed is off")
	}
	postReset(t, bmc, forceOff)
	<-calls
	waitForState(t, Off, reportedStateFunc(t, bmc))
	postReset(t, bmc, `{"ResetType":"On"}`)
	if got := <-calls; got != "on 1" {
		t.Error(got)
	}
	waitForState(t, On, reportedStateFunc(t, bmc))
}

// TestLaterCommandWins checks that an On command supersedes a slow power-off in progress.
func TestLaterCommandWins(t *testing.T) {
	bmc := Start(t, Config{PowerDelay: time.Hour})
	postReset(t, bmc, forceOff)
	bmc.SetPowerDelay(0)
	postReset(t, bmc, `{"ResetType":"On"}`)
	waitForState(t, On, reportedStateFunc(t, bmc))
	if bmc.Power("1") != On {
		t.Error(bmc.Power("1"))
	}
}

func TestLogin(t *testing.T) {
	bmc := Start(t, Config{Password: "other"})
	for path, want := range map[string]int{
		serviceRoot:                200,
		"/redfish":                 200,
		serviceRoot + "/Systems/1": 401,
		serviceRoot + "/Nothing":   404,
	} {
		if status, _, _ := sendRequest(t, bmc, http.MethodGet, path, ""); status != want {
			t.Errorf("%s: %d, want %d", path, status, want)
		}
	}
	if status := postReset(t, bmc, forceOff); status != http.StatusUnauthorized || bmc.Power("1") != On {
		t.Errorf("%d, %s", status, bmc.Power("1"))
	}
}

func TestUnreachableBMCRecovers(t *testing.T) {
	bmc := Start(t, Config{}, VanishAfterPost)
	if status := postReset(t, bmc, forceOff); status != http.StatusNoContent {
		t.Errorf("the command was answered %d", status)
	}
	if status, _, _ := sendRequest(t, bmc, http.MethodGet, serviceRoot, ""); status != 0 {
		t.Errorf("a vanished BMC answers %d", status)
	}
	must.NoError(t, bmc.SetFaults())
	if status, _, _ := sendRequest(t, bmc, http.MethodGet, serviceRoot, ""); status != 200 {
		t.Errorf("it does not come back: %d", status)
	}
}

func TestControl(t *testing.T) {
	bmc := Start(t, Config{})
	control := bmc.ControlHandler()
	do := func(method, path, body string) (int, string) {
		w := httptest.NewRecorder()
		control.ServeHTTP(w, httptest.NewRequest(method, path, bytes.NewBufferString(body)))
		return w.Code, w.Body.String()
	}
	code, text := do("POST", "/control/fault", `{"faults":["lie","state-null"],"delay":"1.5s"}`)
	if code != 200 || !strings.Contains(text, `"delay":"1.5s","faults":["lie","state-null"]`) {
		t.Errorf("%d %s", code, text)
	}
	if code, text := do("GET", "/control/fault", ""); code != 200 || !strings.Contains(text, "stall-connect") {
		t.Errorf("%d %s", code, text)
	}
	if code, text := do("POST", "/control/power", `{"system":"1","power":"Off"}`); code != 200 ||
		!strings.Contains(text, `"1":"Off"`) {
		t.Errorf("%d %s", code, text)
	}
	for path, body := range map[string]string{
		"/control/fault":   `{"faults":["rust"]}`,
		"/control/fault?":  `{"delay":"soon"}`,
		"/control/fault??": `{"fault":"lie"}`,
		"/control/power":   `{"system":"9","power":"Off"}`,
		"/control/power?":  `{"system":"1","power":"off"}`,
	} {
		if code, text := do("POST", path, body); code != http.StatusBadRequest {
			t.Errorf("%s %s: %d %s", path, body, code, text)
		}
	}
	if got := bmc.ActiveFaults(); len(got) != 2 {
		t.Errorf("a refused request changed the faults to %v", got)
	}
}

func TestConfigIsChecked(t *testing.T) {
	for name, c := range map[string]Config{
		"twice": {Systems: []System{{ID: "a"}, {ID: "a"}}},
		"state": {Systems: []System{{Power: "Sleeping"}}},
		"port":  {Listen: "127.0.0.1:nonsense"},
	} {
		if _, err := New(c); err == nil {
			t.Errorf("%s was accepted", name)
		}
	}
}

// TestRunWaitsForHooks checks that no hook is still running after Run has returned.
func TestRunWaitsForHooks(t *testing.T) {
	begun, ended := make(chan struct{}), false
	bmc := must.Get(New(Config{OnPowerOff: func(ctx context.Context, _ string) error {
		close(begun)
		<-ctx.Done()
		ended = true
		return ctx.Err()
	}}))(t)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- bmc.Run(ctx) }()
	postReset(t, bmc, forceOff)
	<-begun
	cancel()
	if err := <-done; err != nil || !ended {
		t.Errorf("%v, hook ended: %v", err, ended)
	}
	if bmc.Run(t.Context()) == nil {
		t.Error("it ran twice")
	}
}
