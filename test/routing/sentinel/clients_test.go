//go:build integration

package sentinel

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// libraries names the client libraries. Each client increments the key with the name of its library.
var libraries = []string{"go-redis", "ioredis", "node-redis", "redis-py"}

// clientSettings is the input of the client programs.
type clientSettings struct {
	Sentinels []string `json:"sentinels"`
	User      string   `json:"user,omitempty"`
	Password  string   `json:"password,omitempty"`
	CA        string   `json:"ca,omitempty"` // CA has the trusted certificates in PEM. It enables TLS.
	// ReadsReplica makes each client read its key from a replica instead of incrementing it.
	ReadsReplica bool `json:"reads_replica,omitempty"`
}

// installClients builds the client programs once, and returns their directory.
var installClients = sync.OnceValues(func() (string, error) {
	dir, err := filepath.Abs("../../../out/sentinel-clients")
	if err != nil {
		return "", err
	}
	const script = `cd testdata/clients && mkdir -p "$1" && cp client.* package*.json "$1" &&
		CGO_ENABLED=0 go build -buildvcs=false -o "$1/go-redis" . && cd "$1" &&
		{ cmp -s package-lock.json installed.json ||
			{ npm ci --prefer-offline --ignore-scripts --no-audit --no-fund && cp package-lock.json installed.json; }; }`
	if out, err := exec.Command("sh", "-c", script, "sh", dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("cannot install the clients: %w\n%s", err, out)
	}
	return dir, nil
})

// startClients starts one client for each library, and returns a function that stops them.
func (s *site) startClients(sentinels []string) (stop func()) {
	t, dir, settings := s.t, must.Get(installClients())(s.t), s.settings
	settings.Sentinels = sentinels
	file := lab.WriteFile(t, t.TempDir(), "settings.json", string(must.Get(json.Marshal(settings))(t)))
	var clients []*lab.Process
	for library, argv := range map[string][]string{
		"go-redis":   {dir + "/go-redis", file},
		"ioredis":    {"node", "client.js", file, "ioredis"},
		"node-redis": {"node", "client.js", file, "node-redis"},
		"redis-py":   {"/usr/bin/python3", "client.py", file},
	} {
		command := lab.Command{Name: library, Dir: dir, Env: []string{"PATH=" + os.Getenv("PATH")}, Argv: argv}
		clients = append(clients, s.witnesses.Client.MustStart(t, command))
	}
	return func() {
		for _, client := range clients {
			client.Kill()
		}
	}
}

// measureFirstWrites waits until a server is a primary and every client has then written to it. It
// returns how long each library took from the moment at which the server was first seen as a primary.
// start is called in parallel, and may be nil.
func (s *site) measureFirstWrites(what string, r *server, start func(context.Context) error) map[string]time.Duration {
	t := s.t
	t.Helper()
	conn := must.Get(redis.Dial("unix", r.dir+"/socket"))(t)
	defer func() { _ = conn.Close() }()
	started := make(chan error, 1)
	go func() {
		if start != nil {
			started <- start(t.Context())
		}
		close(started)
	}()
	var promotedAt time.Time
	var baseline []int
	delays := map[string]time.Duration{}
	err := lab.PollEvery(t.Context(), waitTimeout, 5*time.Millisecond, what, func(context.Context) error {
		if conn.Err() != nil { // A change of the role closes the connections.
			again, err := redis.Dial("unix", r.dir+"/socket")
			if err != nil {
				return err
			}
			conn = again
		}
		if role, err := redis.Values(conn.Do("ROLE")); err != nil || fmt.Sprintf("%s", role[0]) != "master" {
			return fmt.Errorf("%s is not a primary: %v", r.name, err)
		}
		counters, err := redis.Ints(conn.Do("MGET", redis.Args{}.AddFlat(libraries)...))
		if err != nil {
			return err
		}
		if baseline == nil {
			baseline, promotedAt = counters, time.Now()
		}
		for i, library := range libraries {
			if delays[library] == 0 && counters[i] > baseline[i] {
				delays[library] = time.Since(promotedAt)
			}
		}
		return lab.ErrorUnless(len(delays) == len(libraries), delays)
	})
	if err != nil {
		t.Error(err)
	}
	must.NoError(t, <-started)
	if baseline == nil {
		t.FailNow()
	}
	t.Logf("%s: %v", what, delays)
	return delays
}

// switchOver moves the primary of the witnesses' pair.
func (s *site) switchOver(what string) map[string]time.Duration {
	s.t.Helper()
	s.awaitReplica()
	s.pair[0], s.pair[1] = s.pair[1], s.pair[0]
	return s.measureFirstWrites(what, s.pair[0], func(ctx context.Context) error {
		_, err := s.witnesses.TryCtl(ctx, "switchover", "cache", "--to", s.pair[0].name, "--reason", "test")
		return err
	})
}

// failOver makes the primary's host fail silently, so that the witnesses must fence it.
func (s *site) failOver(what string) {
	s.t.Helper()
	s.lab.Isolate(s.t, s.pair[0].host)
	s.pair[0].host.KillAll(s.t)
	s.pair[0], s.pair[1] = s.pair[1], s.pair[0]
	s.measureFirstWrites(what, s.pair[0], nil)
}

// switchOverRealPair moves the primary of the real Sentinels' pair.
func (s *site) switchOverRealPair() map[string]time.Duration {
	s.t.Helper()
	s.awaitReply(s.realPair[1].dir+"/socket", "master_link_status:up", "INFO", "replication")
	s.awaitReply(s.realSocket, "master-link-status ok", "SENTINEL", "REPLICAS", "mymaster")
	s.realPair[0], s.realPair[1] = s.realPair[1], s.realPair[0]
	s.awaitReply(s.realSocket, "OK", "SENTINEL", "FAILOVER", "mymaster")
	return s.measureFirstWrites("a switchover with Sentinel", s.realPair[0], nil)
}

// startClientsAtFirstWitness starts the clients so that all of them use the first witness, which is
// then a follower. go-redis would otherwise select the witness that responds first.
func (s *site) startClientsAtFirstWitness() (stop func()) {
	t, first := s.t, s.witnesses.Nodes[0]
	// A fault of this witness must not cause an election, which on a busy machine can outlast the
	// short lease.
	if s.witnesses.WaitLeader(t) == first {
		first.Stop(t)
		s.witnesses.Start(t, first)
		s.witnesses.WaitUpToDate(t)
	}
	s.lab.Partition(t, []*lab.Host{s.witnesses.Client}, s.witnesses.Hosts()[1:])
	defer s.lab.Heal(t, s.witnesses.Client)
	stop = s.startClients(s.witnesses.Addrs(sentinelPort))
	s.measureFirstWrites("the start", s.pair[0], nil)
	return stop
}

// breakFirstWitness injects a fault into the first witness of the clients' list, and returns a
// function that ends the fault.
func (s *site) breakFirstWitness(fault string) (repair func()) {
	t, first := s.t, s.witnesses.Nodes[0]
	switch fault {
	case "cut off":
		s.lab.Partition(t, []*lab.Host{first.Host}, s.witnesses.Hosts()[1:])
	case "dead":
		s.lab.Isolate(t, first.Host)
		first.Kill()
	case "frozen":
		first.Signal(syscall.SIGSTOP)
	}
	return func() {
		s.lab.Heal(t, first.Host)
		if first.Exited() {
			s.witnesses.Start(t, first)
		}
		first.Signal(syscall.SIGCONT)
		s.witnesses.WaitUpToDate(t)
	}
}

// TestClientsFollowThePrimary runs the clients against real Sentinels, and then against the
// witnesses. Only the Sentinel addresses differ.
func TestClientsFollowThePrimary(t *testing.T) {
	t.Parallel()
	go func() { _, _ = installClients() }() // startClients reports the error.
	cases := map[security]string{passwordWithTLS: "cut off"}
	if lab.IsFullRun() {
		cases[anonymousPlaintext] = "frozen"
		cases[tokenWithTLS] = "dead"
	}
	for mode, fault := range cases {
		t.Run(string(mode), func(t *testing.T) {
			t.Parallel()
			s := newSite(t, mode)
			stop := s.startClients(s.realSentinels)
			s.measureFirstWrites("the start with Sentinel", s.realPair[0], nil)
			if lab.IsFullRun() {
				s.switchOverRealPair()
			}
			stop()

			stop = s.startClientsAtFirstWitness()
			s.switchOver("a switchover")
			s.awaitReplica()
			repair := s.breakFirstWitness(fault)
			s.failOver("a failover while w1 is " + fault)
			if !lab.IsFullRun() {
				return
			}
			stop()
			s.startClients(s.witnesses.Addrs(sentinelPort))
			s.measureFirstWrites("the start while w1 is "+fault, s.pair[0], nil)
			s.powerOnReplica()
			s.switchOver("a switchover while w1 is " + fault)
			repair()
		})
	}
}

// TestClientsReadFromTheReplica checks that every library accepts the list of replicas.
func TestClientsReadFromTheReplica(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("set QUORATE_FULL=1")
	}
	t.Parallel()
	s := newSite(t, anonymousPlaintext)
	monitor := must.Get(redis.Dial("unix", s.pair[1].dir+"/socket"))(t)
	defer func() { _ = monitor.Close() }()
	must.Get(monitor.Do("MONITOR"))(t)
	s.settings.ReadsReplica = true
	s.startClients(s.witnesses.Addrs(sentinelPort))
	missing := slices.Clone(libraries)
	lab.Wait(t, waitTimeout, "a read of each library on the replica", func(ctx context.Context) error {
		for len(missing) > 0 {
			line, err := redis.String(redis.ReceiveContext(monitor, ctx))
			if err != nil {
				return fmt.Errorf("%v have not read: %w", missing, err)
			}
			missing = slices.DeleteFunc(missing, func(library string) bool {
				return strings.HasSuffix(strings.ToLower(line), `"get" "`+library+`"`)
			})
		}
		return nil
	})
}

// TestLossOfAllWitnesses checks that running clients keep the primary, and follow it again after the
// witnesses have returned.
func TestLossOfAllWitnesses(t *testing.T) {
	if !lab.IsFullRun() {
		t.Skip("set QUORATE_FULL=1")
	}
	t.Parallel()
	s := newSite(t, anonymousPlaintext)
	s.startClients(s.witnesses.Addrs(sentinelPort))
	s.measureFirstWrites("the start", s.pair[0], nil)
	lab.Sleep(t, 6*time.Second) // The agents need some renewals to arm the failsafe mode.
	s.witnesses.Kill()
	lab.Sleep(t, time.Second)
	s.measureFirstWrites("the loss of all witnesses", s.pair[0], nil)
	lab.Sleep(t, 10*time.Second)
	s.measureFirstWrites("after the end of the lease", s.pair[0], nil)
	s.witnesses.Start(t, s.witnesses.Nodes...)
	s.witnesses.WaitUpToDate(t)
	s.switchOver("a switchover after their return")
}

// TestBenchSentinelPort measures the time from the promotion in a switchover to each client's first
// write. The peer is SENTINEL FAILOVER with real Sentinels.
func TestBenchSentinelPort(t *testing.T) {
	runs := lab.BenchRuns(t)
	if !lab.BenchPartEnabled("sentinel-port") {
		t.Skip("other parts of `make bench` were chosen")
	}
	s := newSite(t, anonymousPlaintext)
	s.startClients(s.witnesses.Addrs(sentinelPort))
	s.startClients(s.realSentinels)
	s.measureFirstWrites("the start", s.pair[0], nil)
	s.measureFirstWrites("the start with Sentinel", s.realPair[0], nil)
	samples := make([]lab.BenchSamples, len(libraries))
	for range runs {
		for side, delays := range []map[string]time.Duration{s.switchOver("a switchover"), s.switchOverRealPair()} {
			for i, library := range libraries {
				samples[i][side] = append(samples[i][side], delays[library])
			}
		}
	}
	if t.Failed() {
		return
	}
	for i, library := range libraries {
		samples[i].Publish(t, "sentinel-port-"+library, "from the promotion to the first write", 50, 100)
	}
}
