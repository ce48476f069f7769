//go:build integration

package valkey

import (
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

// productName returns "valkey" if that is installed, and otherwise "redis".
func productName() string {
	if _, err := exec.LookPath("valkey-server"); err == nil {
		return "valkey"
	}
	return "redis"
}

// writeServerConfig writes a server's configuration file into dir, and returns the command that
// starts the server.
func writeServerConfig(t testing.TB, dir, ip, extraSettings string) []string {
	return []string{productName() + "-server", lab.WriteFile(t, dir, "server.conf", fmt.Sprintf(`bind %[1]s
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
`, ip, port, dir, extraSettings))}
}

// parkedArgs start a server parked: as a replica of an address at which nothing can listen.
var parkedArgs = []string{"--replicaof", "127.0.0.1", "0"}

func dialServer(ctx context.Context, dir string) (redis.Conn, error) {
	return redis.DialContext(ctx, "unix", filepath.Join(dir, "s"))
}

// sendCommand sends one command to the server in dir over a new connection, and returns the reply.
func sendCommand(ctx context.Context, dir, name string, args ...any) (any, error) {
	conn, err := dialServer(ctx, dir)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return redis.DoContext(conn, ctx, name, args...)
}

// infoField returns the value of a field in the output of INFO, or "" if the field is missing.
func infoField(info, name string) string {
	_, rest, _ := strings.Cut(info, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

func parseIntOrZero(text string) int {
	n, _ := strconv.Atoi(text) // Invalid text yields 0.
	return n
}

// service implements pairs.Service for Valkey and Redis. It stores the test rows in one set.
type service struct {
	settings    string
	synchronous bool
	rowEnds     sync.Map // This maps each row to its streamPosition.
}

// streamPosition is the position of the replication stream just after a row was written.
type streamPosition struct {
	replicationID string
	offset        int
}

// SetUp writes the member's server configuration and start script, and returns the agent's driver
// configuration.
func (s *service) SetUp(t testing.TB, m *pairs.Member) string {
	start := append(writeServerConfig(t, m.Dir, m.Host.IP(), s.settings), parkedArgs...)
	// Under libfaketime, the C library allocates the memory (see pairs.Member), but Valkey would
	// return it to jemalloc. The shim redirects that call to free.
	shim := filepath.Join(m.Dir, "free.so")
	m.Host.Run(t, "tcc", "-shared", "-nostdlib", "-o", shim,
		lab.WriteFile(t, m.Dir, "free.c", "void free(void *); void sdallocx(void *p) { free(p); }"))
	start = append(
		[]string{"sh", lab.WriteFile(t, m.Dir, "start", `LD_PRELOAD=${LD_PRELOAD:+$LD_PRELOAD `+shim+`} exec "$@"`)},
		start...,
	)
	t.Cleanup(func() { // This saves the server log before the test environment is removed.
		log, _ := os.ReadFile(filepath.Join(m.Dir, "log"))
		lab.WriteFile(t, filepath.Dir(m.Agent.LogPath), m.Host.Name()+"-server.log", string(log))
	})
	return fmt.Sprintf(`valkey: {socket: %s/s, synchronous: %t, start: ["%s"]}`,
		m.Dir, s.synchronous, strings.Join(start, `", "`))
}

// Write adds a row, as the client in docs/guides/database-pairs.md does: if the server requires
// replicas, it waits until a replica has the row. It returns pairs.ErrRefused if the row was
// certainly not written.
func (s *service) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := dialServer(ctx, m.Dir)
	if err != nil {
		return errors.Join(pairs.ErrRefused, err)
	}
	defer conn.Close()
	// DoContext reports any error of these two calls.
	_ = conn.Send("SADD", "rows", row)
	_ = conn.Send("INFO", "replication")
	replies, err := redis.Values(redis.DoContext(conn, ctx, ""))
	if err != nil {
		return err
	}
	if refused, ok := replies[0].(redis.Error); ok {
		return errors.Join(pairs.ErrRefused, refused)
	}
	info, err := redis.String(replies[1], nil)
	s.rowEnds.Store(row, streamPosition{
		infoField(info, "master_replid"),
		parseIntOrZero(infoField(info, "master_repl_offset")),
	})
	if err != nil || infoField(info, "min_slaves_good_slaves") == "" {
		return err
	}
	copies, err := redis.Int(redis.DoContext(conn, ctx, "WAIT", 1, 1000))
	if err != nil {
		return err
	}
	return lab.ErrorUnless(copies > 0, "no replica has it")
}

func (s *service) Rows(ctx context.Context, m *pairs.Member) ([]int64, error) {
	return redis.Int64s(sendCommand(ctx, m.Dir, "SMEMBERS", "rows"))
}

func (s *service) PID(m *pairs.Member) int { return readPIDFile(m.Dir) }

// readPIDFile returns the PID of the server in dir, or 0 if it has no PID file.
func readPIDFile(dir string) int {
	text, _ := os.ReadFile(filepath.Join(dir, "pid")) // A missing file yields the PID 0.
	return parseIntOrZero(strings.TrimSpace(string(text)))
}

// lossReportPattern matches the driver's report of lost writes. Its groups are the offset, the
// replication ID, the precision, the number of bytes, and the file with the saved data. The
// precision and the number are empty if the driver does not know whether anything was lost.
var lossReportPattern = regexp.MustCompile(
	`after offset (\d+) of replication ID (\w+)(?: \((exactly|at least) (\d+) bytes\))?.* saved in (\S+)`,
)

// checkReportedLoss compares the driver's loss reports with the offsets that the client has seen,
// and with the saved files. Every acknowledged row that was lost must be in a saved file. Of the
// rows in a file, exactly those after the reported offset must be lost.
func (s *service) checkReportedLoss(t testing.TB, loss pairs.Loss) error {
	isLost := map[int64]bool{}
	for _, row := range append(loss.Indeterminate, loss.Acked...) {
		isLost[row] = true
	}
	isSaved := map[int64]bool{}
	for _, text := range loss.Reported {
		match := lossReportPattern.FindStringSubmatch(text)
		if match == nil {
			return errors.New("it names no byte")
		}
		from := parseIntOrZero(match[1])
		to := from + parseIntOrZero(match[4])
		replicationID := match[2]
		isLowerBound := match[3] != "exactly"
		for _, row := range readSavedRows(t, match[5]) {
			isSaved[row] = true
			seen, _ := s.rowEnds.Load(row)
			at, known := seen.(streamPosition)
			if !known {
				continue
			}
			isInReportedRange := at.offset > from && (isLowerBound || at.offset <= to)
			isLostButNotReported := isLost[row] && !isInReportedRange
			isReportedButNotLost := !isLost[row] && at.replicationID == replicationID && at.offset > from
			if isLostButNotReported || isReportedButNotLost {
				return fmt.Errorf("row %d ends at %v; lost: %t", row, at, isLost[row])
			}
		}
	}
	for _, row := range loss.Acked {
		if !isSaved[row] {
			return fmt.Errorf("row %d is lost, and in no file", row)
		}
	}
	return nil
}

// readSavedRows returns the rows in a file that the driver has saved. It loads the file into a
// separate server, as docs/guides/redis.md describes.
func readSavedRows(t testing.TB, file string) []int64 {
	dir, err := os.MkdirTemp("", "kept")
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	p := lab.LocalHost(t).MustStart(t, lab.Command{Argv: []string{
		productName() + "-server", "--port", "0", "--unixsocket", dir + "/s", "--save", "", "--dir", filepath.Dir(file),
		"--dbfilename", filepath.Base(file),
	}})
	defer p.Kill()
	return lab.WaitValue(t, lab.DefaultTimeout, "the kept rows", func(ctx context.Context) ([]int64, error) {
		return redis.Int64s(sendCommand(ctx, dir, "SMEMBERS", "rows"))
	})
}
