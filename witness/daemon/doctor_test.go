package daemon

import (
	"encoding/json"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/ports"
	"github.com/quorate/quorate/witness/doctor"
)

// runDoctor runs `witnessd doctor` and returns the kinds of its findings, separated by spaces. It
// omits findings about the clock, disk and hardware, which depend on the test machine.
func runDoctor(t *testing.T, config string) string {
	t.Helper()
	out, err := runWitnessd(t, "", "doctor", "-o", "json", "--config", config)
	var r doctor.Result
	if json.Unmarshal([]byte(out), &r) != nil || errors.Is(err, doctor.ErrProblemsFound) != (r.FailureCount() > 0) {
		t.Fatalf("%v: %s", err, out)
	}
	var ids []string
	for _, p := range r.Problems {
		if !slices.Contains([]string{"clock", "disk-writes", "disk-space", "witness-hardware"}, p.Kind) {
			ids = append(ids, p.Kind)
			t.Log(p)
		}
	}
	return strings.Join(ids, " ")
}

func TestDoctor(t *testing.T) {
	dir := t.TempDir()
	config, data := filepath.Join(dir, "witnessd.yaml"), filepath.Join(dir, "data")
	peer := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer peer.Close()
	write := func(http, other string) {
		t.Helper()
		text := "name: w1\ndata_dir: data\npeers: {w1: " + ports.Addr(t) + ", w2: '" + other +
			"'}\npeer: {listen: '127.0.0.1:0'}\nhttp: {listen: '" + http + "'}\nplaintext_ports: [peer, http]\n"
		must.WriteFile(t, config, text)
	}
	want := func(when, ids string) {
		t.Helper()
		if got := runDoctor(t, config); got != ids {
			t.Errorf("%s: %q, want %q", when, got, ids)
		}
	}
	want("no file", "config")
	write("127.0.0.1:0", peer.Addr().String())
	want("before the first start", "")
	write(peer.Addr().String(), ports.Addr(t))
	want("a port that is taken, a peer that is away", "ports peers")

	write("127.0.0.1:0", peer.Addr().String())
	cfg := must.Get(LoadConfig(config))(t)
	// OpenLog creates the data directory as the witness does.
	must.NoError(t, cfg.DescribeMachine(t.Context()).OpenLog())
	want("after a run", "")
	must.NoError(t, os.Chmod(data, 0o755))
	want("others may read the keys", "data-dir-permissions")
	must.NoError(t, os.Chmod(data, 0o700))
	must.WriteFile(t, filepath.Join(data, "raft", "stable.db"), "no database")
	want("a damaged log", "raft-log")
}
