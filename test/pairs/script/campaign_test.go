//go:build integration

package script

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// TestCampaign runs the fault campaign with a service that knows nothing about its peer. Only the
// lease prevents the two instances from writing to the same disk.
func TestCampaign(t *testing.T) {
	pairs.RunCampaign(t, pairs.Variant{Name: "script", Options: func() pairs.Options {
		return pairs.Options{Service: storageHead{}, Port: 7000}
	}})
}

// storageHead implements pairs.Service for testdata/head.py, a server that appends numbers to a
// file that both hosts share.
type storageHead struct{}

// SetUp creates the shared file, and returns the agent's driver configuration for the member.
func (storageHead) SetUp(t testing.TB, m *pairs.Member) string {
	lab.WriteFile(t, m.Dir, "../disk", "")
	return fmt.Sprintf("script: {command: [%s, %s]}", must.Get(filepath.Abs("testdata/head.sh"))(t), m.Dir)
}

// Write sends one row to the member's server. It returns pairs.ErrRefused if the row was certainly
// not written, and another error if the result is unknown.
func (storageHead) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := m.Host.DialTCP(ctx, "127.0.0.1:7000")
	if err != nil {
		return errors.Join(pairs.ErrRefused, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = fmt.Fprintln(conn, row) // A failed send is detected below, as a missing response.
	answer, _ := io.ReadAll(conn)
	if string(answer) == "closed\n" {
		return pairs.ErrRefused
	}
	return lab.ErrorUnless(string(answer) == "open\n", "no answer")
}

// Rows requires a running server, as it does for a database. The witnesses may still list a member
// as ready after a short fault, so a campaign would otherwise continue before the server is back.
func (storageHead) Rows(ctx context.Context, m *pairs.Member) ([]int64, error) {
	conn, err := m.Host.DialTCP(ctx, "127.0.0.1:7000")
	if err != nil {
		return nil, err
	}
	_ = conn.Close() // Nothing was sent.
	disk, err := os.ReadFile(filepath.Join(m.Dir, "../disk"))
	return lab.Map(strings.Fields(string(disk)), parseIntOrZero), err
}

// PID returns the process ID of the member's server, or 0 if it has no PID file.
func (storageHead) PID(m *pairs.Member) int {
	pid, _ := os.ReadFile(filepath.Join(m.Dir, "pid")) // A missing file yields the PID 0.
	return int(parseIntOrZero(string(pid)))
}

func parseIntOrZero(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64) // Invalid text yields 0.
	return n
}
