//go:build integration

package valkey

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/pairs"
)

const port = 6379

// product returns "valkey" if that is installed, and otherwise "redis".
func product() string {
	if _, err := exec.LookPath("valkey-server"); err == nil {
		return "valkey"
	}
	return "redis"
}

// configure writes a server's configuration, and returns the command that starts it.
func configure(t testing.TB, dir, ip, more string) []string {
	return []string{product() + "-server", lab.WriteFile(t, dir, "server.conf", fmt.Sprintf(`bind %[1]s
bind-source-addr %[1]s
port %[2]d
protected-mode no
dir %[3]s
unixsocket %[3]s/s
pidfile %[3]s/pid
logfile %[3]s/log
daemonize yes
save ""
repl-diskless-sync-delay 0
min-replicas-max-lag 2
%[4]s
`, ip, port, dir, more))}
}

var parked = []string{"--replicaof", "127.0.0.1", "0"}

func connect(ctx context.Context, dir string) (redis.Conn, error) {
	return redis.DialContext(ctx, "unix", filepath.Join(dir, "s"))
}

func ask(ctx context.Context, dir, name string, args ...any) (any, error) {
	conn, err := connect(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return redis.DoContext(conn, ctx, name, args...)
}

// field is one of INFO, or "".
func field(info, name string) string {
	_, rest, _ := strings.Cut(info, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

func number(text string) int {
	n, _ := strconv.Atoi(text) // none is 0
	return n
}

// service keeps the rows in one set.
type service struct {
	settings    string
	synchronous bool
	ends        sync.Map // of the rows
}

// end is where the stream of replication was after a row.
type end struct {
	history string
	offset  int
}

func (s *service) SetUp(t testing.TB, m *pairs.Member) string {
	start := append(configure(t, m.Dir, m.Host.IP(), s.settings), parked...)
	// Under libfaketime the C library gives out the memory (pairs.Member), and Valkey would hand it back to jemalloc.
	shim := filepath.Join(m.Dir, "free.so")
	m.Host.Run(t, "tcc", "-shared", "-nostdlib", "-o", shim, lab.WriteFile(t, m.Dir, "free.c", "void free(void *); void sdallocx(void *p) { free(p); }"))
	start = append([]string{"sh", lab.WriteFile(t, m.Dir, "start", `LD_PRELOAD=${LD_PRELOAD:+$LD_PRELOAD `+shim+`} exec "$@"`)}, start...)
	t.Cleanup(func() { // before the lab goes
		log, _ := os.ReadFile(filepath.Join(m.Dir, "log"))
		lab.WriteFile(t, filepath.Dir(m.Agent.LogPath), m.Host.Name()+"-server.log", string(log))
	})
	return fmt.Sprintf(`valkey: {socket: %s/s, synchronous: %t, start: ["%s"]}`, m.Dir, s.synchronous, strings.Join(start, `", "`))
}

// Write is the client that docs/guides/database-pairs.md describes.
func (s *service) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := connect(ctx, m.Dir)
	if err != nil {
		return errors.Join(pairs.ErrRefused, err)
	}
	defer conn.Close()
	_, _ = conn.Send("SADD", "rows", row), conn.Send("INFO", "replication") // Do tells
	replies, err := redis.Values(redis.DoContext(conn, ctx, ""))
	if err != nil {
		return err
	}
	if refused, ok := replies[0].(redis.Error); ok {
		return errors.Join(pairs.ErrRefused, refused)
	}
	info, err := redis.String(replies[1], nil)
	s.ends.Store(row, end{field(info, "master_replid"), number(field(info, "master_repl_offset"))})
	if err != nil || field(info, "min_slaves_good_slaves") == "" {
		return err
	}
	copies, err := redis.Int(redis.DoContext(conn, ctx, "WAIT", 1, 1000))
	return cmp.Or(err, lab.ErrorUnless(copies > 0, "no replica has it"))
}

func (s *service) Rows(ctx context.Context, m *pairs.Member) ([]int64, error) {
	return redis.Int64s(ask(ctx, m.Dir, "SMEMBERS", "rows"))
}

func (s *service) PID(m *pairs.Member) int { return pidOf(m.Dir) }

func pidOf(dir string) int {
	text, _ := os.ReadFile(filepath.Join(dir, "pid")) // none is 0
	return number(strings.TrimSpace(string(text)))
}

var printed = regexp.MustCompile(`after offset (\d+) of replication ID (\w+): (exactly|at least) (\d+) bytes.* saved in (\S+)`)

// exact holds the words against the offsets that the client has seen, and against the file: it must have each lost row, and of
// its rows just those after the named byte are lost.
func (s *service) exact(t testing.TB, loss pairs.Loss) error {
	gone := map[int64]bool{}
	for _, row := range append(loss.Indeterminate, loss.Acked...) {
		gone[row] = true
	}
	told := map[int64]bool{}
	for _, text := range loss.Reported {
		said := printed.FindStringSubmatch(text)
		if said == nil {
			return errors.New("it names no byte")
		}
		from, to := number(said[1]), number(said[1])+number(said[4])
		for _, row := range rowsOf(t, said[5]) {
			told[row] = true
			seen, _ := s.ends.Load(row)
			at, known := seen.(end)
			after := at.offset > from && (said[3] == "at least" || at.offset <= to)
			if known && (gone[row] && !after || !gone[row] && at.history == said[2] && at.offset > from) {
				return fmt.Errorf("row %d ends at %v; lost: %t", row, at, gone[row])
			}
		}
	}
	for _, row := range loss.Acked {
		if !told[row] {
			return fmt.Errorf("row %d is lost, and in no file", row)
		}
	}
	return nil
}

// rowsOf reads a kept file as docs/guides/redis.md says: with a server of its own.
func rowsOf(t testing.TB, file string) []int64 {
	dir, err := os.MkdirTemp("", "kept")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	p := lab.LocalHost(t).MustStart(t, lab.Command{Argv: []string{
		product() + "-server", "--port", "0", "--unixsocket", dir + "/s", "--save", "", "--dir", filepath.Dir(file), "--dbfilename", filepath.Base(file),
	}})
	defer p.Kill()
	return lab.WaitValue(t, lab.DefaultTimeout, "the kept rows", func(ctx context.Context) ([]int64, error) { return redis.Int64s(ask(ctx, dir, "SMEMBERS", "rows")) })
}
