package cli

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memapi"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/entry"
	"github.com/quorate/quorate/witness/health"
	"github.com/quorate/quorate/witness/httpapi"
)

// fleet is three witnesses behind the real API, whose machines take a version at once.
type fleet struct {
	*upgrade
	*memapi.Backend

	mu        sync.Mutex // one request at a time
	installed []string
	away      int // so many more looks find w2 away and no leader; then w2 leads
}

type fleetMachine struct {
	*fleet
	i    int
	file []byte
	api  *httpapi.API
}

// machines outlast their fleets: an API takes long to build.
var machines [3]fleetMachine

func (m *fleetMachine) WriteChunk(offset int64, piece []byte) error {
	if offset != 0 && offset != int64(len(m.file)) {
		return &entry.Error{Code: entry.CodeConflict, Msg: "begin it anew"}
	}
	m.file = append(m.file[:offset], piece...)
	return nil
}

func (m *fleetMachine) Install(context.Context, string) (string, error) {
	if m.away > 0 || !bytes.Equal(m.file, m.raw) {
		return "", &entry.Error{Code: entry.CodeRefused, Msg: "not whole, or while another one is away"}
	}
	m.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		n.Witnesses[m.i].Version = "v0.3.0"
		m.installed = append(m.installed, n.Witnesses[m.i].Name)
	})
	return "0.3.0", nil
}

func (f *fleet) elect(looks int) {
	f.away = looks
	f.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		if n.Leader, n.HasQuorum, n.Witnesses[1].Alive = "", looks == 0, looks == 0; looks == 0 {
			n.Leader = "w2"
		}
	})
}

// newFleet has an election after the request with that number, whose answer may be lost.
func newFleet(t *testing.T, at int, lost bool) *fleet {
	f := &fleet{Backend: memapi.New(httpapi.NodeInfo{Name: "w1", Leader: "w1", HasQuorum: true})}
	f.upgrade = &upgrade{app: &app{err: io.Discard}, raw: make([]byte, api.UpdateChunkSize+1), version: "0.3.0", limit: time.Minute, patience: time.Minute}
	for i, name := range []string{"w1", "w2", "w3"} {
		m := &machines[i]
		m.fleet, m.i, m.file = f, i, nil
		api := cmp.Or(m.api, httpapi.New(httpapi.Options{Backend: m, Updater: m}))
		m.api = api
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			f.mu.Lock()
			defer f.mu.Unlock()
			if at--; at == 0 && r.Method == http.MethodGet { // after a look nobody could know
				f.elect(9)
			} else if at == 0 {
				defer f.elect(9)
			} else if f.away > 0 && r.Method == http.MethodGet {
				f.elect(f.away - 1)
			}
			if at == 0 && lost {
				api.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			}
			api.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		f.servers = append(f.servers, server.URL)
		f.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
			n.Witnesses = append(n.Witnesses, adminapi.WitnessInfo{Name: name, API: server.URL, Version: "v0.2.0", Alive: true, Voter: true})
		})
	}
	return f
}

// TestUpgradeThroughAnElection has one at each step of an upgrade.
func TestUpgradeThroughAnElection(t *testing.T) {
	for at := 1; at <= 20; at++ {
		for _, lost := range []bool{false, true} {
			f := newFleet(t, at, lost)
			done, err := f.run(t.Context(), nil)
			if err != nil || len(done) != 3 || len(f.installed) != 3 || at <= 4 && f.installed[2] != "w2" {
				t.Errorf("at request %d, answer lost %t: installed on %v: %v", at, lost, f.installed, err)
			}
		}
	}
}

// TestUpgradeAgain: the run before was ended while w2 started its new version.
func TestUpgradeAgain(t *testing.T) {
	f := newFleet(t, 0, false)
	f.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[1].Version = "v0.3.0" })
	f.elect(1000)
	f.patience = 0
	for _, names := range [][]string{nil, {"w2"}} {
		if _, err := f.run(t.Context(), names); err == nil || !strings.Contains(err.Error(), "run the command again to continue") || len(f.installed) > 0 {
			t.Errorf("%v while w2 stays away: installed on %v: %v", names, f.installed, err)
		}
	}
	f.elect(9)
	f.patience = time.Minute
	if _, err := f.run(t.Context(), nil); err != nil || !slices.Equal(f.installed, []string{"w1", "w3"}) {
		t.Errorf("installed on %v: %v", f.installed, err)
	}
}

// TestUpgradeGoneBack: whoever upgrades hears at once that a machine has gone back to its
// old version, and not after the longest time that an upgrade may take.
func TestUpgradeGoneBack(t *testing.T) {
	u := &upgrade{version: "0.3.0"}
	status := func(version string, alive bool, protection health.Status) *adminapi.StatusBody {
		s := &adminapi.StatusBody{WitnessHealth: health.Health{Status: protection}}
		s.Witnesses = []adminapi.WitnessInfo{{Name: "w1", Version: "v0.2.0", Alive: true, Voter: true}, {Name: "w2", Version: version, Alive: alive, Voter: true}}
		return s
	}
	for _, c := range []struct {
		name string
		s    *adminapi.StatusBody
		ago  time.Duration
		done bool
		back bool
	}{
		{"it ends", status("v0.2.0", true, health.Protected), 5 * time.Second, false, false},
		{"it starts", status("v0.2.0", false, ""), 5 * time.Minute, false, false},
		{"it copies the log", status("v0.3.0", true, ""), 5 * time.Minute, false, false},
		{"it votes", status("v0.3.0", true, health.Protected), 5 * time.Minute, true, false},
		{"it has gone back", status("v0.2.0", true, health.Protected), 5 * time.Minute, false, true},
	} {
		if done, err := u.outcome(c.s, "w2", c.ago); done != c.done || (err != nil) != c.back {
			t.Errorf("%s: %t, %v", c.name, done, err)
		}
	}
}
