package cli

import (
	"bytes"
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

// upgradeFixture is three witnesses behind the real HTTP API, whose appliances install a new
// version instantly.
type upgradeFixture struct {
	*rollingUpgrade
	*memapi.Backend

	mu        sync.Mutex // mu serializes the requests.
	installed []string
	// electionPolls is the number of further status queries that find w2 down and no leader. After
	// them, w2 is the leader.
	electionPolls int
}

// fakeAppliance is the appliance of the witness with index i. It collects the uploaded update in
// file.
type fakeAppliance struct {
	*upgradeFixture
	i    int
	file []byte
	api  *httpapi.API
}

// appliances are reused across fixtures, because an API takes long to build.
var appliances [3]fakeAppliance

func (m *fakeAppliance) WriteChunk(offset int64, piece []byte) error {
	if offset != 0 && offset != int64(len(m.file)) {
		return &entry.Error{Code: entry.CodeConflict, Msg: "begin it anew"}
	}
	m.file = append(m.file[:offset], piece...)
	return nil
}

func (m *fakeAppliance) Install(context.Context, string) (string, error) {
	if m.electionPolls > 0 || !bytes.Equal(m.file, m.image) {
		return "", &entry.Error{Code: entry.CodeRefused, Msg: "not whole, or while another one is away"}
	}
	m.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		n.Witnesses[m.i].Version = "v0.3.0"
		m.installed = append(m.installed, n.Witnesses[m.i].Name)
	})
	return "0.3.0", nil
}

// setElectionPolls makes w2 down and the witnesses leaderless for the given number of status
// queries. With 0, w2 is up and is the leader.
func (f *upgradeFixture) setElectionPolls(polls int) {
	f.electionPolls = polls
	f.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
		n.Leader = ""
		n.HasQuorum = polls == 0
		n.Witnesses[1].Alive = polls == 0
		if polls == 0 {
			n.Leader = "w2"
		}
	})
}

// newUpgradeFixture returns a fixture in which an election starts at the request with the number
// electionAt. If loseResponse is set, the response to that request is lost.
func newUpgradeFixture(t *testing.T, electionAt int, loseResponse bool) *upgradeFixture {
	f := &upgradeFixture{Backend: memapi.New(httpapi.NodeInfo{Name: "w1", Leader: "w1", HasQuorum: true})}
	f.rollingUpgrade = &rollingUpgrade{
		app:            &app{err: io.Discard},
		image:          make([]byte, api.UpdateChunkSize+1),
		version:        "0.3.0",
		witnessTimeout: time.Minute,
		retryTimeout:   time.Minute,
	}
	for i, name := range []string{"w1", "w2", "w3"} {
		m := &appliances[i]
		m.upgradeFixture = f
		m.i = i
		m.file = nil
		if m.api == nil {
			m.api = httpapi.New(httpapi.Options{Backend: m, Updater: m})
		}
		api := m.api
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			f.mu.Lock()
			defer f.mu.Unlock()
			electionAt--
			if electionAt == 0 && r.Method == http.MethodGet {
				// The election starts before a status query, because no client could know of one
				// that starts right after it.
				f.setElectionPolls(9)
			} else if electionAt == 0 {
				defer f.setElectionPolls(9)
			} else if f.electionPolls > 0 && r.Method == http.MethodGet {
				f.setElectionPolls(f.electionPolls - 1)
			}
			if electionAt == 0 && loseResponse {
				api.ServeHTTP(httptest.NewRecorder(), r)
				panic(http.ErrAbortHandler)
			}
			api.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		f.servers = append(f.servers, server.URL)
		f.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
			n.Witnesses = append(n.Witnesses, adminapi.WitnessInfo{
				Name:    name,
				API:     server.URL,
				Version: "v0.2.0",
				Alive:   true,
				Voter:   true,
			})
		})
	}
	return f
}

// TestUpgradeThroughAnElection checks that an upgrade succeeds with an election at each of its
// requests.
func TestUpgradeThroughAnElection(t *testing.T) {
	for at := 1; at <= 20; at++ {
		for _, lost := range []bool{false, true} {
			f := newUpgradeFixture(t, at, lost)
			done, err := f.run(t.Context(), nil)
			isComplete := err == nil && len(done) == 3 && len(f.installed) == 3
			if !isComplete || (at <= 4 && f.installed[2] != "w2") {
				t.Errorf("at request %d, answer lost %t: installed on %v: %v", at, lost, f.installed, err)
			}
		}
	}
}

// TestUpgradeResumes resumes an upgrade that was interrupted while w2 was starting its new version.
func TestUpgradeResumes(t *testing.T) {
	f := newUpgradeFixture(t, 0, false)
	f.UpdateNodeInfo(func(n *httpapi.NodeInfo) { n.Witnesses[1].Version = "v0.3.0" })
	f.setElectionPolls(1000)
	f.retryTimeout = 0
	for _, names := range [][]string{nil, {"w2"}} {
		_, err := f.run(t.Context(), names)
		if err == nil || !strings.Contains(err.Error(), "run the command again to continue") || len(f.installed) > 0 {
			t.Errorf("%v while w2 stays away: installed on %v: %v", names, f.installed, err)
		}
	}
	f.setElectionPolls(9)
	f.retryTimeout = time.Minute
	if _, err := f.run(t.Context(), nil); err != nil || !slices.Equal(f.installed, []string{"w1", "w3"}) {
		t.Errorf("installed on %v: %v", f.installed, err)
	}
}

// TestUpgradeDetectsRollback checks that a rollback to the old version is reported at once, and not
// only after the timeout of the upgrade.
func TestUpgradeDetectsRollback(t *testing.T) {
	u := &rollingUpgrade{version: "0.3.0"}
	status := func(version string, alive bool, protection health.Status) *adminapi.StatusBody {
		s := &adminapi.StatusBody{WitnessHealth: health.Health{Status: protection}}
		s.Witnesses = []adminapi.WitnessInfo{
			{Name: "w1", Version: "v0.2.0", Alive: true, Voter: true},
			{Name: "w2", Version: version, Alive: alive, Voter: true},
		}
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
		if done, err := u.checkUpgraded(c.s, "w2", c.ago); done != c.done || (err != nil) != c.back {
			t.Errorf("%s: %t, %v", c.name, done, err)
		}
	}
}
