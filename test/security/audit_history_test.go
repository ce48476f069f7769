//go:build integration

package security

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/witness/api"
)

const auditConfig = `
devices:
  - {name: hand1, driver: manual, settings: {instructions: "rack 1, pull both"}}
  - {name: hand2, driver: manual, settings: {instructions: "rack 2, pull both"}}
hosts:
  - {name: db1, addresses: [127.77.200.1], fence: [{level: 1, device: hand1}]}
  - {name: db2, addresses: [127.77.200.2], fence: [{level: 1, device: hand2}]}
clusters:
  - {name: demo, kind: patroni, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
`

// fakePatroni writes the etcd keys that Patroni would write for the cluster demo.
type fakePatroni struct {
	fixture *auditFixture
	kv      *clientv3.Client
}

func (a *auditFixture) newFakePatroni() *fakePatroni {
	a.t.Helper()
	return &fakePatroni{a, etcdclient.New(a.t, a.Client, a.Addrs(lab.EtcdPort)...)}
}

const leaderKey = "/service/demo/leader"

// becomePrimary acquires the leader key for a member, and keeps its lease alive.
func (p *fakePatroni) becomePrimary(member string) {
	p.fixture.t.Helper()
	p.fixture.eventually(member+" leads", func() error {
		ctx, cancel := context.WithTimeout(p.fixture.t.Context(), 10*time.Second)
		defer cancel()
		lease, err := p.kv.Grant(ctx, 60)
		if err != nil {
			return err
		}
		if _, err := p.kv.Put(ctx, "/service/demo/members/"+member, `{"role":"master"}`,
			clientv3.WithLease(lease.ID)); err != nil {
			return err
		}
		res, err := p.kv.Txn(ctx).If(clientv3.Compare(clientv3.CreateRevision(leaderKey), "=", 0)).
			Then(clientv3.OpPut(leaderKey, member, clientv3.WithLease(lease.ID))).Commit()
		if err == nil && !res.Succeeded {
			err = errors.New("the leader key is there")
		}
		if err != nil {
			return err
		}
		alive, err := p.kv.KeepAlive(p.fixture.t.Context(), lease.ID)
		if err == nil {
			go func() {
				for range alive { // Drain the renewals until the test ends.
				}
			}()
		}
		return err
	})
}

// stepDown deletes the member's leader key, as Patroni does in a graceful switchover.
func (p *fakePatroni) stepDown(member string) {
	p.fixture.t.Helper()
	p.fixture.eventually(member+" steps down", func() error {
		ctx, cancel := context.WithTimeout(p.fixture.t.Context(), 10*time.Second)
		defer cancel()
		isPrimary := clientv3.Compare(clientv3.Value(leaderKey), "=", member)
		res, err := p.kv.Txn(ctx).If(isPrimary).Then(clientv3.OpDelete(leaderKey)).Commit()
		if err == nil && !res.Succeeded {
			err = errors.New("it does not lead")
		}
		return err
	})
}

// applyConfig applies auditConfig, followed by the YAML in more.
func (a *auditFixture) applyConfig(more string) {
	a.t.Helper()
	a.Ctl(a.t, "apply", "-f", lab.WriteFile(a.t, a.dir, "demo.yaml", auditConfig+more), "--by", "anna")
}

// getAuditStatus returns the status of one witness's audit archive.
func (a *auditFixture) getAuditStatus(n *lab.Node) (api.AuditBody, error) {
	return runCtlJSON[api.AuditBody](a, "audit", "status", "--server", n.URL())
}

// waitUntilArchived waits until a witness has archived all events, and knows the signing keys of
// all three witnesses.
func (a *auditFixture) waitUntilArchived(n *lab.Node) {
	a.t.Helper()
	a.eventually(n.Name+" has archived all", func() error {
		body, err := a.getAuditStatus(n)
		if err != nil {
			return err
		}
		if body.ArchivedSeq != body.LastSeq || body.ArchivedSeq == 0 || len(body.Signers) != 3 {
			return fmt.Errorf("%d of %d events, %d signers", body.ArchivedSeq, body.LastSeq, len(body.Signers))
		}
		return nil
	})
}

// exportHistory writes the audit log of one witness to a file, and returns the path.
func (a *auditFixture) exportHistory(n *lab.Node) string {
	a.t.Helper()
	a.waitUntilArchived(n)
	return lab.WriteFile(a.t, a.dir, n.Name+"-history.jsonl", a.Ctl(a.t, "audit", "export", "--server", n.URL()))
}

// TestAuditTrail records promotions and refusals on three witnesses while it repeatedly kills one
// of them. Their exports must be equal and must verify, and tampering must be detected.
func TestAuditTrail(t *testing.T) {
	t.Parallel()
	a := newAuditFixture(t, "audit: {checkpoint_events: 10}\n")
	a.applyConfig("")
	p := a.newFakePatroni()
	p.becomePrimary("pg1")
	// The request is refused, because db1 is the host of the primary.
	a.ExpectCtl(t, 2, "", "", "fence", "off", "db1", "--by", "bob", "--reason", "I want to", "--yes")
	if out, code := a.CtlWithInput(a.t, "", "fence", "off", "nowhere", "--by", "bob", "--reason", "a typo",
		"--yes"); code == 0 {
		t.Errorf("a host that is not there is powered off\n%s", out)
	}
	for range 3 { // The history grows while w3 is killed and restarted.
		a.w3.Kill()
		p.stepDown("pg1")
		p.becomePrimary("pg2")
		a.Start(a.t, a.w3)
		a.eventually("w3 is back", func() error { _, err := a.getAuditStatus(a.w3); return err })
		p.stepDown("pg2")
		p.becomePrimary("pg1")
	}
	for _, n := range a.Nodes {
		a.waitUntilArchived(n) // Witness w3 may not have run long enough to publish its key.
	}
	keys := lab.WriteFile(t, a.dir, "keys.json", a.Ctl(a.t, "audit", "keys", "-o", "json"))
	files := map[string][]string{}
	for _, n := range a.Nodes {
		file := a.exportHistory(n)
		a.ExpectCtl(t, 0, "verified: no event was changed", "", "audit", "verify", file, "--keys", keys)
		for line := range strings.Lines(lab.ReadFile(t, file)) {
			if strings.HasPrefix(line, `{"event"`) {
				files[n.Name] = append(files[n.Name], line)
			}
		}
	}
	if shortest := min(len(files["w1"]), len(files["w2"]), len(files["w3"])); shortest < 20 ||
		!slices.Equal(files["w1"][:shortest], files["w2"][:shortest]) ||
		!slices.Equal(files["w1"][:shortest], files["w3"][:shortest]) {
		t.Errorf("the archives of the witnesses differ: %d, %d, %d events",
			len(files["w1"]), len(files["w2"]), len(files["w3"]))
	}
	all := strings.Join(files["w1"], "")
	hasRefusal := strings.Contains(all, `"kind":"refused"`) && strings.Contains(all, `"by":"bob"`)
	if !hasRefusal || !strings.Contains(all, `"kind":"configured"`) {
		t.Errorf("the history lacks a refusal or the configuration:\n%s", all)
	}
	a.checkTamperingIsDetected(filepath.Join(a.dir, "w1-history.jsonl"), keys)
}

// checkTamperingIsDetected alters an exported audit log in five ways, each time at the first event
// that names bob. Verification must fail each time and, unless the file was truncated, report a
// line near the change.
func (a *auditFixture) checkTamperingIsDetected(file, keys string) {
	a.t.Helper()

	lines := strings.SplitAfter(strings.TrimSuffix(lab.ReadFile(a.t, file), "\n"), "\n")
	lines[len(lines)-1] += "\n"
	bob := slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, `"by":"bob"`) })
	if bob < 0 {
		a.t.Fatal("bob is not in the history")
	}
	// There may be signatures between two events, and a missing event is noticed only at the next
	// event.
	next := bob + 1 + slices.IndexFunc(lines[bob+1:], func(l string) bool { return strings.HasPrefix(l, `{"event"`) })
	for name, change := range map[string]func([]string) []string{
		"changed":   func(l []string) []string { l[bob] = strings.ReplaceAll(l[bob], "bob", "eve"); return l },
		"removed":   func(l []string) []string { return slices.Delete(l, bob, bob+1) },
		"reordered": func(l []string) []string { l[bob], l[next] = l[next], l[bob]; return l },
		"invented":  func(l []string) []string { return slices.Insert(l, bob, l[bob]) },
		"cut off":   func(l []string) []string { return l[:bob] },
	} {
		attack := lab.WriteFile(a.t, a.dir, "tampered.jsonl", strings.Join(change(slices.Clone(lines)), ""))
		out, code := a.CtlWithInput(a.t, "", "audit", "verify", attack, "--keys", keys)
		found := name == "cut off"
		for line := bob + 1; line <= next+1; line++ {
			found = found || strings.Contains(usererror.Unfold(out), fmt.Sprintf("line %d: ", line))
		}
		if code != 2 || !found {
			a.t.Errorf("%s at line %d: exit %d\n%s", name, bob+1, code, out)
		}
	}
}

// TestEpochTokens checks the signed tokens that name the primary and its epoch. Only the current
// primary gets a token, and the token of a former primary is rejected as stale.
func TestEpochTokens(t *testing.T) {
	t.Parallel()
	a := newAuditFixture(t, "")
	a.applyConfig("")
	p := a.newFakePatroni()
	p.becomePrimary("pg1")
	keys, stateFile := filepath.Join(a.dir, "keys.json"), filepath.Join(a.dir, "epochs.json")
	a.eventually("all witnesses have published their keys", func() error {
		out := a.Ctl(a.t, "audit", "keys", "-o", "json")
		lab.WriteFile(t, a.dir, "keys.json", out)
		return lab.ErrorUnless(strings.Count(out, `"public"`) == 3, out)
	})
	expectEpochCommand := func(code int, wantText, verb, member string, more ...string) {
		t.Helper()
		a.ExpectCtl(t, code, wantText, "", append([]string{
			"epoch", verb, "demo", "--member", member, "--file", filepath.Join(a.dir, member+".token"), "--keys", keys,
			"--state-file", stateFile,
		}, more...)...)
	}
	expectEpochCommand(2, "", "get", "pg2") // A replica gets no token.
	expectEpochCommand(0, "", "get", "pg1", "--wait", "30s")
	expectEpochCommand(0, "epoch 1", "verify", "pg1")
	a.runExampleUnits(keys, stateFile)

	p.stepDown("pg1")
	p.becomePrimary("pg2")
	expectEpochCommand(0, "", "get", "pg2", "--wait", "30s")
	expectEpochCommand(2, "stale", "verify", "pg1")
	expectEpochCommand(2, "", "get", "pg1") // A former primary gets no token.

	a.w1.Kill()
	a.w2.Kill()
	expectEpochCommand(4, "", "get", "pg2") // A witness without a quorum issues no token.
}

// runExampleUnits runs the witnessctl commands of the example systemd units in
// docs/guides/custom-services.md, in order and with the test's files.
func (a *auditFixture) runExampleUnits(keys, stateFile string) {
	a.t.Helper()

	ran := 0
	units := lab.ReadExample(a.t, "custom-services/service-drop-in.conf") +
		lab.ReadExample(a.t, "custom-services/billing-epoch.service")
	for line := range strings.Lines(strings.ReplaceAll(units, "billing --member a", "demo --member pg1")) {
		key, command, ok := strings.Cut(strings.TrimSpace(line), "/usr/bin/witnessctl ")
		if !ok || !strings.HasPrefix(key, "ExecStart") {
			continue
		}
		ran++
		a.Ctl(a.t, append(strings.Fields(command), "--file", filepath.Join(a.dir, "unit.token"), "--keys", keys,
			"--state-file", stateFile)...)
	}
	if ran != 4 {
		a.t.Errorf("the units have %d commands, want 4", ran)
	}
}
