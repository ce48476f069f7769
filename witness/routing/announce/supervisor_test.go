//go:build unix

package announce

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab/memlog"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/cluster"
	"github.com/quorate/quorate/witness/routing"
	"github.com/quorate/quorate/witness/routing/bgpproto"
	"github.com/quorate/quorate/witness/routing/speaker"
)

// unchangedHost keeps the real speaker from changing the network of the machine.
type unchangedHost struct{}

func (unchangedHost) Sync(_, _ []netip.Addr) []string { return nil }
func (unchangedHost) Close()                          {}

// TestMain lets the test binary act as witness-bgp.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == bgpproto.ServeArgument {
		if speaker.Serve(os.Stdin, os.Stdout, "test", unchangedHost{}) != nil {
			os.Exit(1)
		}
		return
	}
	os.Exit(m.Run())
}

// fixture is an announcer for the Patroni cluster "demo". Its router is a loopback address.
type fixture struct {
	*Announcer
	node           *memlog.Node
	dir            string
	isOutOfService atomic.Bool
	lacksKey       atomic.Bool
}

func newFixture(t *testing.T) *fixture {
	t.Parallel()
	f := &fixture{node: memlog.New("w1", "w2", "w3"), dir: t.TempDir()}
	f.node.SetUpPatroni(t, cluster.FastFailoverOff)
	f.Announcer = &Announcer{
		Node:       f.node,
		Witnesses:  func() []Witness { return nil },
		ContactAge: func() time.Duration { return 0 },
		InService:  func() bool { return !f.isOutOfService.Load() },
		DecryptSettings: func(_ string, settings map[string]string) (map[string]string, error) {
			if f.lacksKey.Load() {
				return nil, errors.New("no key")
			}
			return settings, nil
		},
		Log:         slog.New(slog.DiscardHandler),
		programPath: filepath.Join(f.dir, bgpproto.ProgramName),
	}
	return f
}

// installProgram creates a program that records its process ID and then runs a shell command.
func (f *fixture) installProgram(t *testing.T, command string) {
	script := fmt.Sprintf("#!/bin/sh\necho $$ >>'%s/pids'\n%s\n", f.dir, command)
	must.NoError(t, os.WriteFile(f.programPath+".new", []byte(script), 0o755))
	must.NoError(t, os.Rename(f.programPath+".new", f.programPath))
}

func (f *fixture) installSpeaker(t *testing.T) {
	f.installProgram(t, fmt.Sprintf(`exec '%s' "$@"`, must.Get(os.Executable())(t)))
}

// listChildren returns the IDs of all processes that the announcer has started.
func (f *fixture) listChildren() (pids []int) {
	text, _ := os.ReadFile(filepath.Join(f.dir, "pids"))
	for field := range strings.FieldsSeq(string(text)) {
		pid, _ := strconv.Atoi(field)
		pids = append(pids, pid)
	}
	return pids
}

func (f *fixture) configureRouter(t *testing.T, isPresent bool) {
	config := *f.node.State().Config
	spec := config.Clusters[0]
	config.BGP, config.Routers, spec.ServiceAddresses = routing.BGPSpec{}, nil, nil
	if isPresent {
		config.BGP.LocalAS = 65100
		config.Routers = []routing.RouterSpec{{Name: "r1", AS: 65000, Addresses: []string{"127.0.0.179"}}}
		spec.ServiceAddresses = []cluster.ServiceAddress{{Address: "192.0.2.10", Method: cluster.MethodBGP}}
	}
	config.Clusters = []cluster.ClusterSpec{spec}
	f.node.Must(t, witness.Configure{Config: config, ConfirmedLosses: []string{"demo"}})
}

func (f *fixture) waitStatus(t *testing.T, what string, isReached func(api.SpeakerStatus) bool) {
	t.Helper()
	for deadline := time.Now().Add(time.Minute); !isReached(f.Status()); time.Sleep(5 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s: %+v", what, f.Status())
		}
	}
}

func (f *fixture) waitError(t *testing.T, part string) {
	t.Helper()
	f.waitStatus(t, part, func(s api.SpeakerStatus) bool {
		return strings.Contains(s.Error, part) && len(s.Routes) == 0
	})
}

func (f *fixture) waitNextHop(t *testing.T, nextHop string) {
	t.Helper()
	f.waitStatus(t, "the next hop "+nextHop, func(s api.SpeakerStatus) bool {
		return s.Error == "" && len(s.Routes) == 1 && s.Routes[0].NextHop == nextHop
	})
}

func TestChildRunsOnlyWithRoutersAndCurrentState(t *testing.T) {
	f := newFixture(t)
	f.installSpeaker(t)
	f.configureRouter(t, true)
	f.node.SetIsolated(true)
	memlog.Go(t, f.Run)
	f.waitError(t, "announces no routes yet")
	must.Equal(t, f.Status().Sessions[0].State, bgpproto.StateIdle)
	must.Equal(t, len(f.listChildren()), 0)

	f.node.SetIsolated(false)
	f.waitNextHop(t, "10.0.0.1")
	f.waitStatus(t, "a session error", func(s api.SpeakerStatus) bool { return s.Sessions[0].LastError != "" })
	must.Equal(t, f.Status().Sessions[0].Established, false)

	f.configureRouter(t, false)
	f.waitStatus(t, "no sessions", func(s api.SpeakerStatus) bool { return len(s.Sessions) == 0 })
	must.Equal(t, len(f.listChildren()), 1)
	must.Equal(t, syscall.Kill(f.listChildren()[0], 0), error(syscall.ESRCH))
}

func TestRouteFollowsTheStateWithoutAHeartbeat(t *testing.T) {
	f := newFixture(t)
	f.tickInterval = time.Hour
	f.installSpeaker(t)
	f.configureRouter(t, true)
	memlog.Go(t, f.Run)
	f.waitNextHop(t, "10.0.0.1")
	f.node.Must(t, cluster.Txn{Req: memlog.ReleaseLeaderKeyTxn("pg1")})
	f.waitNextHop(t, "")
	f.node.Must(t, memlog.PutDemoKey("leader", "pg2", 2))
	f.waitNextHop(t, "10.0.0.2")
}

func TestProblemsAreReportedUntilTheyAreFixed(t *testing.T) {
	f := newFixture(t)
	f.lacksKey.Store(true)
	f.configureRouter(t, true)
	memlog.Go(t, f.Run)
	f.waitError(t, "is not installed. Copy it from the release archive to "+f.programPath)
	f.installProgram(t, `echo '{"protocol": 0, "release": "v0"}'`)
	f.waitError(t, `incompatible version ("v0")`)
	f.installProgram(t, "exit 3")
	f.waitError(t, "exited unexpectedly (exit status 3)")
	f.installSpeaker(t)
	f.waitStatus(t, "only the password problem", func(s api.SpeakerStatus) bool {
		return strings.HasPrefix(s.Error, "This witness cannot decrypt the BGP password of router r1.")
	})
	f.lacksKey.Store(false)
	f.waitNextHop(t, "10.0.0.1")
	f.isOutOfService.Store(true)
	f.waitError(t, "out of service")
	f.isOutOfService.Store(false)
	f.waitNextHop(t, "10.0.0.1")
}

func TestCrashedOrHungChildIsReplaced(t *testing.T) {
	f := newFixture(t)
	f.tickInterval = 100 * time.Millisecond
	f.installSpeaker(t)
	f.configureRouter(t, true)
	memlog.Go(t, f.Run)
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		f.waitNextHop(t, "10.0.0.1")
		before := f.listChildren()
		pid := before[len(before)-1]
		must.NoError(t, syscall.Kill(pid, signal))
		f.waitStatus(t, "a new child", func(api.SpeakerStatus) bool { return len(f.listChildren()) > len(before) })
		must.Equal(t, syscall.Kill(pid, 0), error(syscall.ESRCH))
	}
	f.waitNextHop(t, "10.0.0.1")
}

func TestFloodingChildIsKilled(t *testing.T) {
	for name, command := range map[string]string{
		"endless reports": `exec yes '{}'`,
		"a long report":   `printf '{"problems": ["'; head -c 2000000 /dev/zero | tr '\0' a; exec cat >/dev/null`,
	} {
		t.Run(name, func(t *testing.T) {
			f := newFixture(t)
			f.installProgram(t, fmt.Sprintf(`echo '{"protocol": %d}'; %s`, bgpproto.Version, command))
			f.configureRouter(t, true)
			memlog.Go(t, f.Run)
			f.waitError(t, "sent an invalid status message")
		})
	}
}

func TestAddressOfAWitnessIsReported(t *testing.T) {
	f := newFixture(t)
	f.Witnesses = func() []Witness { return []Witness{{"w2", ip("192.0.2.10")}} }
	f.installSpeaker(t)
	f.configureRouter(t, true)
	memlog.Go(t, f.Run)
	f.waitError(t, "192.0.2.10 is not announced. It is the address of witness w2")
}
