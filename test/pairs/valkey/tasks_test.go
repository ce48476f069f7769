//go:build integration

package valkey

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/gomodule/redigo/redis"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/pairs"
)

// administered adds the routine administration of a campaign to a service. The agents and the
// replicas log in as an ACL user, so that there is a password to change.
type administered struct{ *service }

func administer(settings string, synchronous bool) administered {
	const account = "\nuser quorate on >SECRET ~* &* +@all\nmasteruser quorate\nmasterauth SECRET"
	return administered{&service{settings: settings + account, synchronous: synchronous}}
}

func (s administered) SetUp(t testing.TB, m *pairs.Member) string {
	login := "{user: quorate, password_file: " + lab.WriteFile(t, m.Dir, "secret", "SECRET\n") + ", "
	return strings.Replace(s.service.SetUp(t, m), "{", login, 1)
}

// PID asks a server that has no PID file, because it was started on a full disk.
func (s administered) PID(m *pairs.Member) int {
	if pid := s.service.PID(m); pid != 0 {
		return pid
	}
	ctx, cancel := context.WithTimeout(context.Background(), lab.DefaultTimeout/4)
	defer cancel()
	info, _ := redis.String(ask(ctx, m.Dir, "INFO", "server")) // A stopped server has the PID 0.
	return number(field(info, "process_id"))
}

func (administered) Tasks() []pairs.Task {
	return []pairs.Task{
		{Name: "bgsave", Run: inBackground("BGSAVE SCHEDULE", "rdb_bgsave_in_progress:0", "rdb_last_bgsave_status:ok")},
		{Name: "rewrite-aof", Run: inBackground("BGREWRITEAOF", "aof_rewrite_in_progress:0", "aof_last_bgrewrite_status:ok")},
		{Name: "backup", Run: backUp},
		{Name: "import", Run: importKeys},
		{Name: "grants", Run: changeGrants},
		{Name: "password", Run: changePassword},
		{Name: "settings", Run: changeSettings},
		{Name: "slow-script", Run: runSlowScript},
		{Name: "kill-clients", Run: killClients},
	}
}

func (administered) Shutdown(t testing.TB, m *pairs.Member) { cli(t, m, "SHUTDOWN") }

func (administered) StartCommand(m *pairs.Member) []string {
	return append([]string{"sh", m.Dir + "/start", product() + "-server", m.Dir + "/server.conf"}, parked...)
}

func (administered) Exclude(t testing.TB, replica *pairs.Member) (undo func()) {
	cli(t, replica, "CONFIG", "SET", "replica-priority", "0")
	return func() { cli(t, replica, "CONFIG", "SET", "replica-priority", "100") }
}

// cli runs redis-cli or valkey-cli on a member's host. An error reply fails the test.
func cli(t testing.TB, m *pairs.Member, args ...string) string {
	t.Helper()
	return m.Host.Run(t, append([]string{product() + "-cli", "-e", "-s", m.Dir + "/s"}, args...)...)
}

// inBackground starts a job of the server, and waits until INFO reports its end.
func inBackground(command string, finished ...string) func(testing.TB, *pairs.Pair, *pairs.Member, *rand.Rand) {
	return func(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
		m := primary.PickSelfOrPeer(dice)
		await := func(texts ...string) {
			lab.WaitText(t, lab.DefaultTimeout, func(context.Context) (string, error) { return cli(t, m, "INFO"), nil }, texts...)
		}
		await("rdb_bgsave_in_progress:0", "aof_rewrite_in_progress:0")
		cli(t, m, strings.Fields(command)...)
		await(finished...)
	}
}

// backUp fetches a snapshot from the other host. The server counts that client as a replica.
func backUp(t testing.TB, p *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	m, file := primary.PickSelfOrPeer(dice), p.Lab.DataDir()+"/backup.rdb"
	m.Peer.Host.Run(t, product()+"-cli", "-h", m.Host.IP(), "--rdb", file)
	m.Peer.Host.Run(t, product()+"-check-rdb", file)
}

// importKeys replaces the contents of database 1 with 20,000 keys.
func importKeys(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	var commands strings.Builder
	commands.WriteString("SELECT 1\r\nFLUSHDB\r\n")
	for i := range 20_000 {
		fmt.Fprintf(&commands, "SET order:%d %d\r\n", i, dice.Int())
	}
	pipe := lab.Command{Argv: []string{product() + "-cli", "-s", primary.Dir + "/s", "--pipe"}, Stdin: commands.String()}
	must.NoError(t, lab.CheckContains(must.Get(primary.Host.Exec(t.Context(), pipe))(t), "errors: 0, replies: 20002"))
}

func changeGrants(t testing.TB, p *pairs.Pair, _ *pairs.Member, dice *rand.Rand) {
	commands := []string{"+@all", "+@read", "+@write"}[dice.IntN(3)]
	for _, m := range p.Members {
		cli(t, m, "ACL", "SETUSER", "dba", "reset", "on", ">secret", "~*", commands)
		cli(t, m, "CONFIG", "REWRITE")
	}
}

// changePassword follows the steps in docs/guides/database-pairs.md.
func changePassword(t testing.TB, p *pairs.Pair, _ *pairs.Member, dice *rand.Rand) {
	old, next := strings.TrimSpace(lab.ReadFile(t, p.Members[0].Dir, "secret")), fmt.Sprint("p", dice.Int())
	for _, m := range p.Members {
		cli(t, m, "ACL", "SETUSER", "quorate", ">"+next)
	}
	for _, m := range p.Members {
		cli(t, m, "CONFIG", "SET", "masterauth", next)
		lab.WriteFile(t, m.Dir, "secret", next+"\n")
	}
	for _, m := range p.Members {
		cli(t, m, "ACL", "SETUSER", "quorate", "<"+old)
		cli(t, m, "CONFIG", "REWRITE")
	}
}

func changeSettings(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	settings := strings.Fields(fmt.Sprintf("CONFIG SET maxclients %d timeout %d maxmemory %dmb repl-backlog-size %dmb hz %d",
		100+dice.IntN(900), 60*dice.IntN(3), 100+dice.IntN(100), 1+dice.IntN(4), 10+dice.IntN(10)))
	m := primary.PickSelfOrPeer(dice)
	t.Log("on", m.Name, settings)
	cli(t, m, settings...)
	cli(t, m, "CONFIG", "REWRITE")
}

// runSlowScript blocks the server for 3 s, in which it answers no client and no agent.
func runSlowScript(t testing.TB, _ *pairs.Pair, primary *pairs.Member, dice *rand.Rand) {
	const script = `local function now() local t = redis.call('TIME') return t[1] + t[2] / 1e6 end
		local start = now() while now() - start < 3 do end`
	cli(t, primary.PickSelfOrPeer(dice), "EVAL_RO", script, "0")
}

// killClients also ends the connections of the agents and of the replica.
func killClients(t testing.TB, _ *pairs.Pair, primary *pairs.Member, _ *rand.Rand) {
	cli(t, primary, "CLIENT", "KILL", "TYPE", "normal")
	cli(t, primary, "CLIENT", "KILL", "TYPE", "replica")
}
