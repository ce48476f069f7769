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

// TestCampaign has a service that knows nothing of its peer: only the lease keeps two of it from writing to one disk.
func TestCampaign(t *testing.T) {
	pairs.RunCampaign(t, pairs.Variant{Name: "script", Options: func() pairs.Options {
		return pairs.Options{Service: head{}, Port: 7000}
	}})
}

// head is testdata/head.py.
type head struct{}

func (head) SetUp(t testing.TB, m *pairs.Member) string {
	lab.WriteFile(t, m.Dir, "../disk", "")
	return fmt.Sprintf("script: {command: [%s, %s]}", must.Get(filepath.Abs("testdata/head.sh"))(t), m.Dir)
}

func (head) Write(ctx context.Context, m *pairs.Member, row int64) error {
	conn, err := m.Host.DialTCP(ctx, "127.0.0.1:7000")
	if err != nil {
		return errors.Join(pairs.ErrRefused, err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	_, _ = fmt.Fprintln(conn, row) // no answer tells
	answer, _ := io.ReadAll(conn)
	if string(answer) == "closed\n" {
		return pairs.ErrRefused
	}
	return lab.ErrorUnless(string(answer) == "open\n", "no answer")
}

// Rows requires a running server, as it does for a database. The witnesses may still list a member
// as ready after a short fault, so a campaign would otherwise continue before the server is back.
func (head) Rows(ctx context.Context, m *pairs.Member) ([]int64, error) {
	conn, err := m.Host.DialTCP(ctx, "127.0.0.1:7000")
	if err != nil {
		return nil, err
	}
	_ = conn.Close() // Nothing was sent.
	disk, err := os.ReadFile(filepath.Join(m.Dir, "../disk"))
	return lab.Map(strings.Fields(string(disk)), digits), err
}

func (head) PID(m *pairs.Member) int {
	pid, _ := os.ReadFile(filepath.Join(m.Dir, "pid")) // none is 0
	return int(digits(string(pid)))
}

func digits(text string) int64 {
	n, _ := strconv.ParseInt(strings.TrimSpace(text), 10, 64) // none is 0
	return n
}
