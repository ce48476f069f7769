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

const auditDeclared = `
devices:
  - {name: hand1, driver: manual, settings: {instructions: "rack 1, pull both"}}
  - {name: hand2, driver: manual, settings: {instructions: "rack 2, pull both"}}
hosts:
  - {name: db1, addresses: [127.77.200.1], fence: [{level: 1, device: hand1}]}
  - {name: db2, addresses: [127.77.200.2], fence: [{level: 1, device: hand2}]}
clusters:
  - {name: demo, kind: patroni, members: [{name: pg1, host: db1}, {name: pg2, host: db2}]}
`

// playedPatroni writes the keys that Patroni writes.
type playedPatroni struct {
	a  *auditTrio
	kv *clientv3.Client
}

func (a *auditTrio) patroni() *playedPatroni {
	a.t.Helper()
	return &playedPatroni{a, etcdclient.New(a.t, a.Client, a.Addrs(lab.EtcdPort)...)}
}

const leaderKey = "/service/demo/leader"

// lead lets a member take the leader key, and keeps its lease alive.
func (p *playedPatroni) lead(member string) {
	p.a.t.Helper()
	p.a.eventually(member+" leads", func() error {
		ctx, cancel := context.WithTimeout(p.a.t.Context(), 10*time.Second)
		defer cancel()
		lease, err := p.kv.Grant(ctx, 60)
		if err != nil {
			return err
		}
		if _, err := p.kv.Put(ctx, "/service/demo/members/"+member, `{"role":"master"}`, clientv3.WithLease(lease.ID)); err != nil {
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
		alive, err := p.kv.KeepAlive(p.a.t.Context(), lease.ID)
		if err == nil {
			go func() {
				for range alive { // until the test ends
				}
			}()
		}
		return err
	})
}

// stepDown gives the leader key up, as a clean switchover does.
func (p *playedPatroni) stepDown(member string) {
	p.a.t.Helper()
	p.a.eventually(member+" steps down", func() error {
		ctx, cancel := context.WithTimeout(p.a.t.Context(), 10*time.Second)
		defer cancel()
		res, err := p.kv.Txn(ctx).If(clientv3.Compare(clientv3.Value(leaderKey), "=", member)).Then(clientv3.OpDelete(leaderKey)).Commit()
		if err == nil && !res.Succeeded {
			err = errors.New("it does not lead")
		}
		return err
	})
}

func (a *auditTrio) declare(more string) {
	a.t.Helper()
	a.Ctl(a.t, "apply", "-f", lab.WriteFile(a.t, a.dir, "demo.yaml", auditDeclared+more), "--by", "anna")
}

// audit returns what one witness says of its archive.
func (a *auditTrio) audit(n *lab.Node) (api.AuditBody, error) {
	return auditJSON[api.AuditBody](a, "audit", "status", "--server", n.URL())
}

// archived waits until a witness has archived all events.
func (a *auditTrio) archived(n *lab.Node) {
	a.t.Helper()
	a.eventually(n.Name+" has archived all", func() error {
		body, err := a.audit(n)
		if err == nil && (body.ArchivedSeq != body.LastSeq || body.ArchivedSeq == 0 || len(body.Signers) != 3) {
			err = fmt.Errorf("%d of %d events, %d signers", body.ArchivedSeq, body.LastSeq, len(body.Signers))
		}
		return err
	})
}

// export writes the history of one witness to a file.
func (a *auditTrio) export(n *lab.Node) string {
	a.t.Helper()
	a.archived(n)
	return lab.WriteFile(a.t, a.dir, n.Name+"-history.jsonl", a.Ctl(a.t, "audit", "export", "--server", n.URL()))
}

// TestAuditTrail takes three real witnesses through decisions and refusals, kills one
// in the middle, and tampers with what they export.
func TestAuditTrail(t *testing.T) {
	t.Parallel()
	a := newAuditTrio(t, "audit: {checkpoint_events: 10}\n")
	a.declare("")
	p := a.patroni()
	p.lead("pg1")
	a.ExpectCtl(t, 2, "", "", "fence", "off", "db1", "--by", "bob", "--reason", "I want to", "--yes") // the holder
	if out, code := a.CtlWithInput(a.t, "", "fence", "off", "nowhere", "--by", "bob", "--reason", "a typo", "--yes"); code == 0 {
		t.Errorf("a host that is not there is powered off\n%s", out)
	}
	for range 3 { // more and more history, while w3 dies and comes back
		a.w3.Kill()
		p.stepDown("pg1")
		p.lead("pg2")
		a.Start(a.t, a.w3)
		a.eventually("w3 is back", func() error { _, err := a.audit(a.w3); return err })
		p.stepDown("pg2")
		p.lead("pg1")
	}
	for _, n := range a.Nodes {
		a.archived(n) // w3 may not have lived long enough to name its key
	}
	keys := lab.WriteFile(t, a.dir, "keys.json", a.Ctl(a.t, "audit", "keys", "-o", "json"))
	files := map[string][]string{}
	for _, n := range a.Nodes {
		file := a.export(n)
		a.ExpectCtl(t, 0, "verified: no event was changed", "", "audit", "verify", file, "--keys", keys)
		for line := range strings.Lines(lab.ReadFile(t, file)) {
			if strings.HasPrefix(line, `{"event"`) {
				files[n.Name] = append(files[n.Name], line)
			}
		}
	}
	if shortest := min(len(files["w1"]), len(files["w2"]), len(files["w3"])); shortest < 20 ||
		!slices.Equal(files["w1"][:shortest], files["w2"][:shortest]) || !slices.Equal(files["w1"][:shortest], files["w3"][:shortest]) {
		t.Errorf("the archives of the witnesses differ: %d, %d, %d events", len(files["w1"]), len(files["w2"]), len(files["w3"]))
	}
	if all := strings.Join(files["w1"], ""); !strings.Contains(all, `"kind":"refused"`) || !strings.Contains(all, `"by":"bob"`) || !strings.Contains(all, `"kind":"configured"`) {
		t.Errorf("the history lacks a refusal or the configuration:\n%s", all)
	}
	a.tamper(filepath.Join(a.dir, "w1-history.jsonl"), keys)
}

// tamper does what somebody might who wants another history.
func (a *auditTrio) tamper(file, keys string) {
	a.t.Helper()

	lines := strings.SplitAfter(strings.TrimSuffix(lab.ReadFile(a.t, file), "\n"), "\n")
	lines[len(lines)-1] += "\n"
	bob := slices.IndexFunc(lines, func(l string) bool { return strings.Contains(l, `"by":"bob"`) })
	if bob < 0 {
		a.t.Fatal("bob is not in the history")
	}
	// Signatures may stand between two events: what is missing shows at the next event.
	next := bob + 1 + slices.IndexFunc(lines[bob+1:], func(l string) bool { return strings.HasPrefix(l, `{"event"`) })
	for name, change := range map[string]func([]string) []string{
		"changed":   func(l []string) []string { l[bob] = strings.ReplaceAll(l[bob], "bob", "eve"); return l },
		"removed":   func(l []string) []string { return slices.Delete(l, bob, bob+1) },
		"reordered": func(l []string) []string { l[bob], l[next] = l[next], l[bob]; return l },
		"invented":  func(l []string) []string { return slices.Insert(l, bob, l[bob]) },
		"cut off":   func(l []string) []string { return l[:bob] },
	} {
		bad := lab.WriteFile(a.t, a.dir, "tampered.jsonl", strings.Join(change(slices.Clone(lines)), ""))
		out, code := a.CtlWithInput(a.t, "", "audit", "verify", bad, "--keys", keys)
		found := name == "cut off"
		for line := bob + 1; line <= next+1; line++ {
			found = found || strings.Contains(usererror.Unfold(out), fmt.Sprintf("line %d: ", line))
		}
		if code != 2 || !found {
			a.t.Errorf("%s at line %d: exit %d\n%s", name, bob+1, code, out)
		}
	}
}

// TestEpochTokens: a holder of before is refused, by the witnesses and by what it
// has in its hands.
func TestEpochTokens(t *testing.T) {
	t.Parallel()
	a := newAuditTrio(t, "")
	a.declare("")
	p := a.patroni()
	p.lead("pg1")
	keys, seen := filepath.Join(a.dir, "keys.json"), filepath.Join(a.dir, "epochs.json")
	a.eventually("all witnesses have published their keys", func() error {
		out := a.Ctl(a.t, "audit", "keys", "-o", "json")
		lab.WriteFile(t, a.dir, "keys.json", out)
		return lab.ErrorUnless(strings.Count(out, `"public"`) == 3, out)
	})
	epoch := func(code int, says, verb, member string, more ...string) {
		t.Helper()
		a.ExpectCtl(t, code, says, "", append([]string{"epoch", verb, "demo", "--member", member, "--file", filepath.Join(a.dir, member+".token"), "--keys", keys, "--state-file", seen}, more...)...)
	}
	epoch(2, "", "get", "pg2") // who does not hold is given no token
	epoch(0, "", "get", "pg1", "--wait", "30s")
	epoch(0, "epoch 1", "verify", "pg1")
	a.documented(keys, seen)

	p.stepDown("pg1")
	p.lead("pg2")
	epoch(0, "", "get", "pg2", "--wait", "30s")
	epoch(2, "stale", "verify", "pg1")
	epoch(2, "", "get", "pg1") // nor who held before

	a.w1.Kill()
	a.w2.Kill()
	epoch(4, "", "get", "pg2") // a witness alone gives none
}

// documented runs the commands of the example units in docs/guides/custom-services.md, in order and
// with the test's files.
func (a *auditTrio) documented(keys, seen string) {
	a.t.Helper()

	ran := 0
	units := lab.ReadExample(a.t, "custom-services/service-drop-in.conf") + lab.ReadExample(a.t, "custom-services/billing-epoch.service")
	for line := range strings.Lines(strings.ReplaceAll(units, "billing --member a", "demo --member pg1")) {
		key, command, ok := strings.Cut(strings.TrimSpace(line), "/usr/bin/witnessctl ")
		if !ok || !strings.HasPrefix(key, "ExecStart") {
			continue
		}
		ran++
		a.Ctl(a.t, append(strings.Fields(command), "--file", filepath.Join(a.dir, "unit.token"), "--keys", keys, "--state-file", seen)...)
	}
	if ran != 4 {
		a.t.Errorf("the units have %d commands, want 4", ran)
	}
}
