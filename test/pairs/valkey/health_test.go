//go:build integration

package valkey

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

func TestDemotedPrimaryAcceptsNoWrite(t *testing.T) {
	a, _ := startReplicatedPair(t, "")
	a.runCommand("CONFIG", "SET", "replica-read-only", "no")
	a.waitForWarning("replica-read-only")
	a.runCommand("FUNCTION", "LOAD",
		"#!lua name=l\nredis.register_function('f', function() return redis.call('SET', 'k', 'w') end)")
	transaction, blocked := a.openConnection(), a.openConnection()
	must.Get(transaction.Do("MULTI"))(t)
	must.Get(transaction.Do("SET", "k", "w"))(t)
	must.NoError(t, errors.Join(blocked.Send("BLMOVE", "from", "to", "LEFT", "LEFT", 0), blocked.Flush()))
	a.waitForInfo("blocked_clients", "1")

	must.NoError(t, a.Demote(t.Context()))
	if _, err := transaction.Do("EXEC"); err == nil {
		t.Error("an open transaction was committed")
	}
	if _, err := blocked.Receive(); err == nil {
		t.Error("a blocked client was served")
	}
	for _, c := range [][]any{{"SET", "k", "w"}, {"EVAL", "return redis.call('SET', 'k', 'w')", 0}, {"FCALL", "f", 0}} {
		if _, err := sendCommand(t.Context(), a.dir, c[0].(string), c[1:]...); !strings.Contains(fmt.Sprint(err),
			"READONLY") {
			t.Errorf("%s returns %v", c[0], err)
		}
	}
}

// TestMaxClients checks that the driver can still perform a switchover when the servers accept no
// more connections.
func TestMaxClients(t *testing.T) {
	a, b := startReplicatedPair(t, "maxclients 20")
	a.exhaustConnections()
	a.waitForWarning("maxclients")
	second := &node{t: t, name: "a new agent", Driver: must.Get(valkey.New(a.config))(t)}
	second.waitForStatusError(driver.ErrRefused, "max number of clients")

	// The former primary's agent closes its connection to the new primary, which frees a slot for
	// the replication link.
	must.NoError(t, a.Demote(t.Context()))
	b.waitToCatchUp(a)
	h := b.mustPromote(2)
	b.exhaustConnections()
	a.mustFollow(h)
}

func TestAgentReconnects(t *testing.T) {
	password := lab.WriteFile(t, t.TempDir(), "password", "one\n")
	a, _ := startTwoNodes(t, "user agent on >one ~* +@all", valkey.Config{User: "agent", PasswordFile: password})
	a.mustPromote(1)
	a.runCommand("CLIENT", "KILL", "TYPE", "normal")
	a.getStatus()

	a.runCommand("ACL", "SETUSER", "agent", "resetpass", ">two")
	a.waitForWarning("WRONGPASS")
	a.runCommand("CLIENT", "KILL", "TYPE", "normal")
	a.waitForStatusError(driver.ErrRefused, "WRONGPASS")
	must.NoError(t, os.WriteFile(password, []byte("two\n"), 0o600))
	a.getStatus()

	a.runCommand("ACL", "SETUSER", "agent", "-info")
	a.waitForStatusError(driver.ErrRefused, "NOPERM")
}

func TestBusyServer(t *testing.T) {
	// The script runs for 6 s. TIME does not advance during a script in Valkey 9.1, so it also ends
	// after 4 s of CPU time.
	const script = `
		local function cpu()
			local sys, user = redis.call('INFO', 'cpu'):match('used_cpu_sys:([%d.]+).-used_cpu_user:([%d.]+)')
			return sys + user
		end
		local start, used = redis.call('TIME')[1], cpu()
		while redis.call('TIME')[1] - start < 6 and cpu() - used < 4 do end`
	for name, c := range map[string]struct {
		settings, text string
		command        []any
	}{
		"script":       {"busy-reply-threshold 10", "BUSY", []any{"EVAL", script, 0}},
		"slow command": {"busy-reply-threshold 600000", "slow command", []any{"EVAL", script, 0}},
		"pause":        {"", "CLIENT PAUSE", []any{"CLIENT", "PAUSE", 6000, "ALL"}},
		"write pause":  {"", "Writes are paused", []any{"CLIENT", "PAUSE", 6000, "WRITE"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, _ := startTwoNodes(t, c.settings, valkey.Config{})
			a.mustPromote(1)
			client := a.openConnection()
			must.NoError(t, errors.Join(client.Send(c.command[0].(string), c.command[1:]...), client.Flush()))
			a.waitForStatusError(driver.ErrBusy, c.text)
			a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RolePrimary })
		})
	}
}

func TestLoadingPrimaryIsBusy(t *testing.T) {
	const settings = "enable-debug-command yes\nkey-load-delay 1000\nloading-process-events-interval-bytes 1024"
	a, _ := startTwoNodes(t, settings, valkey.Config{})
	a.mustPromote(1)
	a.runCommand("DEBUG", "POPULATE", 4000)
	client := a.openConnection()
	must.NoError(t, errors.Join(client.Send("DEBUG", "RELOAD"), client.Flush()))
	a.waitForStatusError(driver.ErrBusy, "loading")
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RolePrimary && s.IneligibleReason == "" })
}

func TestPausedPrimaryCanBeDemoted(t *testing.T) {
	a, _ := startReplicatedPair(t, "")
	a.runCommand("CLIENT", "PAUSE", 600_000, "WRITE")
	a.waitForStatusError(driver.ErrBusy, "Writes are paused")
	must.NoError(t, a.Demote(t.Context()))
	a.waitForStatus(func(s driver.Status) bool { return s.Role == driver.RoleReplica })
}

func TestUnreachableMemberIsUnfit(t *testing.T) {
	for name, settings := range map[string]func(*node) []any{
		"other address": func(n *node) []any { return []any{"SET", "bind", outsiderAddress(n)} },
		"other port":    func(*node) []any { return []any{"SET", "port", port + 1} },
		"port 0":        func(*node) []any { return []any{"SET", "port", 0} },
	} {
		t.Run(name, func(t *testing.T) {
			a, b := startReplicatedPair(t, "")
			for _, n := range []*node{b, a} {
				n.runCommand("CONFIG", settings(n)...)
				n.waitUntilIneligible(fmt.Sprint("cannot reach the server at ", n.ip, ":", port))
			}
		})
	}
}

func TestFullDiskMakesEitherRoleUnfit(t *testing.T) {
	for _, role := range []driver.Role{driver.RolePrimary, driver.RoleReplica} {
		t.Run(string(role), func(t *testing.T) {
			disk := t.TempDir()
			must.NoError(t, syscall.Mount("tmpfs", disk, "tmpfs", 0, "size=1m"))
			t.Cleanup(func() { must.NoError(t, syscall.Unmount(disk, syscall.MNT_DETACH)) })
			a := newNode(t, lab.OpenLoopback(t), 1, "appendonly yes\ndir "+disk, valkey.Config{})
			must.NoError(t, a.Start(t.Context()))
			a.waitForStatus(isEligible)
			if role == driver.RolePrimary {
				a.mustPromote(1)
			}
			if os.WriteFile(filepath.Join(disk, "filler"), make([]byte, 2<<20), 0o600) == nil {
				t.Fatal("the disk is not full")
			}
			if role == driver.RolePrimary {
				a.waitUntilIneligible("No space left on device")
			} else {
				a.waitUntilIneligible("is full")
			}
		})
	}
}

func TestQuestionableSettingsAreWarnings(t *testing.T) {
	for want, settings := range map[string][]any{
		"OOM":        {"SET", "maxmemory", 1},
		"NOREPLICAS": {"SET", "min-replicas-to-write", 2},
	} {
		t.Run(want, func(t *testing.T) {
			a, _ := startReplicatedPair(t, "")
			a.runCommand("CONFIG", settings...)
			a.waitForWarning(want)
			must.NoError(t, lab.CheckContains(must.Get(a.Status(t.Context()))(t).WritesBlocked, want))
		})
	}
}

func TestPriorityZero(t *testing.T) {
	_, b := startReplicatedPair(t, "")
	b.runCommand("CONFIG", "SET", "replica-priority", 0)
	must.NoError(t, lab.CheckContains(b.waitForStatus(isEligible).NoFailover, "replica-priority 0"))
}

// TestFailedPromotionReturnsErrNotPromoted checks that Promote returns
// driver.ErrNotPromoted if it fails before the server has become a primary.
func TestFailedPromotionReturnsErrNotPromoted(t *testing.T) {
	for name, prevent := range map[string]func(*node){
		"stopped": (*node).killServer,
		"restarted without data": func(b *node) {
			b.killServer()
			must.NoError(b.t, b.Start(b.t.Context()))
		},
		"CONFIG SET denied": func(b *node) { b.runCommand("ACL", "SETUSER", "default", "-config|set") },
		"REPLICAOF denied":  func(b *node) { b.runCommand("ACL", "SETUSER", "default", "-replicaof") },
		"hung":              func(b *node) { b.sendSignal(syscall.SIGSTOP) },
	} {
		t.Run(name, func(t *testing.T) {
			_, b := startReplicatedPair(t, "")
			h := driver.Holder{Member: b.name, Epoch: 2, Base: b.getStatus().Position}
			prevent(b)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if err := b.Promote(ctx, h); !errors.Is(err, driver.ErrNotPromoted) {
				t.Errorf("Promote returns %v", err)
			}
			if name == "hung" {
				b.sendSignal(syscall.SIGCONT)
			}
			if role := b.getStatus().Role; role == driver.RolePrimary {
				t.Error("the server is a primary")
			}
		})
	}
}

func TestRenamedCommands(t *testing.T) {
	renamed := map[string]string{}
	var all string
	for _, name := range []string{"CONFIG", "REPLICAOF", "CLIENT", "INFO", "SHUTDOWN", "BGSAVE"} {
		line := fmt.Sprintf("rename-command %s MY%[1]s\n", name)
		all += line
		renamed[name] = "MY" + name
		t.Run(name, func(t *testing.T) {
			a := newNode(t, lab.OpenLoopback(t), 1, line, valkey.Config{})
			err := a.Start(t.Context())
			want := "the command " + name + " is renamed"
			switch name {
			case "INFO":
				must.NoError(t, lab.CheckContains(fmt.Sprint(err), want))
				a.waitForStatusError(driver.ErrRefused, want)
			case "SHUTDOWN", "BGSAVE":
				a.waitForWarning(want)
			default:
				a.waitUntilIneligible(want)
			}
		})
	}
	t.Run("rename_commands", func(t *testing.T) {
		a, b := startTwoNodes(t, all, valkey.Config{RenameCommands: renamed})
		b.mustFollow(a.mustPromote(1))
		must.NoError(t, a.Demote(t.Context()))
		a.mustFollow(b.mustPromote(2))
	})
}

func TestDeniedCommandDoesNotMoveThePrimary(t *testing.T) {
	a, b := startReplicatedPair(t, "")
	for _, n := range []*node{a, b} {
		n.runCommand("ACL", "SETUSER", "default", "-client|kill")
	}
	a.waitForWarning("may not run CLIENT KILL")
	b.waitUntilIneligible("may not run CLIENT KILL")
	b.runCommand("ACL", "SETUSER", "default", "+client|kill")
	b.waitForStatus(isEligible)
}

func TestUnsupportedServersAreLeftAlone(t *testing.T) {
	for want, option := range map[string][]string{
		"cluster mode": {"--cluster-enabled", "yes"},
		"Sentinel":     {"--sentinel"},
	} {
		t.Run(want, func(t *testing.T) {
			a := newNode(t, lab.OpenLoopback(t), 1, "", valkey.Config{})
			lab.LocalHost(t).Run(t, append(a.config.StartCommand[:2:2], option...)...)
			a.waitForStatusError(driver.ErrRefused, want)
			must.NoError(t, lab.CheckContains(fmt.Sprint(a.Promote(t.Context(), a.asHolder())), want))
			must.NoError(t, lab.CheckContains(fmt.Sprint(a.Demote(t.Context())), want))
		})
	}
}

func TestInspectChangesNothing(t *testing.T) {
	a, _ := startTwoNodes(t, "appendonly yes", valkey.Config{})
	a.runCommand("REPLICAOF", "NO", "ONE")
	a.runCommand("CONFIG", "SET", "replica-read-only", "no")
	s := must.Get(valkey.Inspect(t.Context(), valkey.Config{Socket: a.config.Socket}, a.cluster))(t)
	if s.Role != driver.RolePrimary || s.IneligibleReason != "" || len(s.Warnings) != 1 {
		t.Errorf("Inspect returns %+v", s)
	}
	setting := must.Get(redis.Strings(a.runCommand("CONFIG", "GET", "replica-read-only"), nil))(t)
	if a.runCommand("DBSIZE") != int64(0) || setting[1] != "no" {
		t.Error("Inspect has changed the server")
	}
}

// TestProtectedModeIsUnfit checks that a server in protected mode cannot become the primary.
// Protected mode exempts loopback addresses, so this test needs a network namespace.
func TestProtectedModeIsUnfit(t *testing.T) {
	p := pairs.Prepare(t, pairs.Options{Service: &service{settings: "protected-mode yes"}, Port: port})
	for _, m := range p.Members {
		m.StartAgent(t)
	}
	lab.WaitText(t, lab.DefaultTimeout, func(ctx context.Context) (string, error) {
		view, err := p.View(ctx)
		return fmt.Sprint(view), err
	}, "protected mode")
	for _, m := range p.Members {
		lab.WaitValue(t, lab.DefaultTimeout, "the server of "+m.Name, func(ctx context.Context) (any, error) {
			return sendCommand(ctx, m.Dir, "CONFIG", "SET", "protected-mode", "no")
		})
	}
	p.Heal(t)
}
