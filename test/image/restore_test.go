//go:build integration

package image

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/backup"
)

// disaster is a rack whose owner has a backup.
type disaster struct {
	*rack
	image    *image.Appliance
	safe     map[string][]byte // the files of a restore
	database *tls.Config
	before   adminapi.StatusBody
}

// TestAllAreLost loses three appliances and restores them onto three new ones. Then two of these
// are lost, and the third goes on alone. Then that one is lost, too.
func TestAllAreLost(t *testing.T) {
	needFull(t, true, "`make image-test` runs this one: it needs three machines at a time")
	l := &disaster{rack: newRack(t), image: appliance(t, "v9.1.0")}
	disk, _ := flash(t, l.image, l.founding()...)
	old := l.grow(l.start(1, disk), l.blank(), l.blank(), "w2", "w3")
	l.save(old[0])
	for _, m := range old {
		m.cut()
	}

	disk, second, third := l.withBackup("w4"), l.blank(), l.blank()
	began := time.Now()
	first := l.start(1, disk)
	first.says("Restored the backup of")
	l.isBack(first, 2)
	serves := time.Since(began)
	machines := l.grow(first, second, third, "w5", "w6")
	t.Logf("RESTORE: the first serves %.1f s after its power-on, all three vote after %.1f s", serves.Seconds(), time.Since(began).Seconds())
	l.asDatabase(machines)
	for _, m := range machines {
		m.cut()
	}
	l.hasNoKey(disk)

	l.recovers(second)
	l.restoresAfterACut()
	l.restoresByThePage()
}

func (l *disaster) blank() string {
	disk, _ := flash(l.t, l.image)
	return disk
}

func (l *disaster) withBackup(name string) string {
	files := []image.File{settingsAt(1, "name: "+name+"\n")}
	for name, raw := range l.safe {
		files = append(files, image.File{Path: "/restore/" + name, Data: raw})
	}
	disk, _ := flash(l.t, l.image, files...)
	return disk
}

func (l *disaster) do(out any, args ...string) {
	l.t.Helper()
	l.until(strings.Join(args, " "), func(context.Context) error { return l.ctl(out, args...) })
}

func (l *disaster) status(m *vm) (s adminapi.StatusBody) {
	l.until("the status", func(ctx context.Context) error {
		raw, err := m.ask(ctx, l.who, "GET", "/v1/status", "")
		return errors.Join(err, json.Unmarshal([]byte(raw), &s))
	})
	return s
}

// grow lets two more machines join the first.
func (l *disaster) grow(first *vm, second, third string, names ...string) []*vm {
	first.says("this witness is now the Raft leader")
	machines := []*vm{first}
	for i, disk := range []string{second, third} {
		token := l.invite(names[i])
		put(l.t, disk, settingsAt(2+i, "name: "+names[i]+"\njoin: "+token+"\n"))
		machines = append(machines, l.start(2+i, disk))
	}
	l.votes(machines...)
	return machines
}

// save declares a zone and a database with its certificate, and takes a backup.
func (l *disaster) save(m *vm) {
	private, public, err := backup.GenerateKey("test")
	must.NoError(l.t, err)
	config := strings.NewReplacer("files, kind: corosync", "demo, kind: patroni, fencing: none", ", node_id: 1", "", ", node_id: 2", "").Replace(declared) +
		"backup: {recipients: [" + public + "]}\n"
	l.until("the configuration", func(ctx context.Context) error {
		_, err := m.ask(ctx, l.who, "PUT", "/v1/config?by=test", config)
		return err
	})
	dir := l.t.TempDir()
	var keys json.RawMessage
	l.do(new(any), "access", "grant", "patroni", "cluster:demo", "--reason", "its Patroni")
	l.do(new(any), "cert", "issue", "patroni", "--out", dir)
	l.do(new(any), "backup", "create", "--out", dir+"/backup")
	l.do(&keys, "audit", "keys")
	l.before = l.status(m)
	raw, rerr := os.ReadFile(dir + "/backup")
	cert, err := tls.LoadX509KeyPair(dir+"/patroni.pem", dir+"/patroni.key")
	must.NoError(l.t, errors.Join(err, rerr))
	l.database = &tls.Config{RootCAs: l.who.RootCAs, Certificates: []tls.Certificate{cert}}
	l.safe = map[string][]byte{"quorate.backup": raw, "backup.key": []byte(private), "keys.json": keys}
}

func (l *disaster) asDatabase(machines []*vm) {
	r := *l.rack
	r.who = l.database
	r.writes(machines, fmt.Sprint("by the database at ", time.Now()))
}

// isBack wants a machine to serve alone, to the old certificates, in this life and above all that was.
func (l *disaster) isBack(m *vm, life int) {
	l.t.Helper()
	l.asDatabase([]*vm{m})
	l.serves(m)
	now := l.status(m)
	if len(now.Witnesses) != 1 || now.ClusterID == l.before.ClusterID || now.Index <= l.before.Index {
		l.t.Fatalf("now: %+v\nbefore: %+v", now, l.before)
	}
	l.shows(l.client, m, fmt.Sprintf("new ID is %s (incarnation %d)", now.ClusterID, life), "events")
	l.before = now
}

// hasNoKey looks at each byte of a disk.
func (l *disaster) hasNoKey(disk string) {
	_, secret, _ := strings.Cut(string(l.safe["backup.key"]), "AGE-SECRET-KEY-")
	grep := exec.Command("grep", "-qzF", strings.TrimSpace(secret), disk)
	if err := grep.Run(); grep.ProcessState.ExitCode() != 1 {
		l.t.Errorf("the key of the backup is still on the disk: %v", err)
	}
	l.lacks(disk, "restore")
}

func (l *disaster) lacks(disk, name string) {
	if files := command(l.t, nil, "mdir", "-b", "-i", disk+"@@1M", "::/"); strings.Contains(files, name) {
		l.t.Errorf("%s is still on the partition:\n%s", name, files)
	}
}

// recovers lets w5 go on alone: not by an order that forgets somebody, through a power cut, and only once.
func (l *disaster) recovers(disk string) {
	order := func(lost string) *vm {
		put(l.t, disk, image.File{Path: "/recover.yaml", Data: []byte("witness: w5\ncluster: quorate\ni_have_lost: " + lost + "\n")})
		return l.start(2, disk)
	}
	m := order("w4")
	m.says("recover.yaml was not applied: cannot recover unless all other witnesses are listed as lost (missing: w6)")
	m.says("witness started")
	m.cut()
	l.lacks(disk, "recover.yaml")

	m = order("w4, w6")
	m.says("lists these witnesses as permanently lost")
	m.cut()
	l.lacks(disk, "recover.yaml")
	m = l.start(2, disk)
	m.says("this witness is now the Raft leader")
	l.isBack(m, 3)
	m.cut()

	m = order("w4, w6")
	m.says("recover.yaml was not applied")
	m.says("earlier, at ")
	if now := l.status(m); now.ClusterID != l.before.ClusterID {
		l.t.Errorf("it has recovered twice: %s after %s", now.ClusterID, l.before.ClusterID)
	}
	m.cut()
}

// restoresAfterACut cuts the power when the log is written, and the machine is about to be a witness.
func (l *disaster) restoresAfterACut() {
	disk := l.withBackup("w7")
	m := l.start(1, disk)
	m.says("Restored the backup of")
	m.cut()
	m = l.start(1, disk)
	m.says("this witness is now the Raft leader")
	l.t.Logf("after the power cut it has begun anew: %t", strings.Contains(strings.Join(m.console(), "\n"), "Restored the backup of"))
	l.isBack(m, 2)
	m.cut()
	l.hasNoKey(disk)
}

// restoresByThePage has a machine without a clock, which refuses the backup on its partition. The browser knows the time.
func (l *disaster) restoresByThePage() {
	disk := l.withBackup("w8")
	m := l.start(1, disk, "-rtc", "base=2001-01-01")
	m.says("this machine does not know the time")
	p := m.readConsole()
	send := func(method, path string, body []byte) string {
		text, err := request(l.t.Context(), p.client, method, p.url+path, http.Header{"Quorate-Code": {p.code}}, string(body))
		if text == "" && err != nil { // a refusal has words, which are looked at below
			l.t.Fatal(err)
		}
		return text
	}
	restore := func(key []byte, want string) {
		send("PUT", "/restore/quorate.backup", l.safe["quorate.backup"])
		send("PUT", "/restore/backup.key", key)
		send("PUT", "/restore/clock.txt", []byte(time.Now().UTC().Format(time.RFC3339Nano)))
		order := fmt.Appendf(nil, `{"code":%q,"restore":true,"settings":{"name":"w9","address":"10.0.2.11/24"}}`, p.code)
		if got := send("POST", "/take", order); !strings.Contains(got, want) {
			l.t.Fatalf("the page says %s, not %s", got, want)
		}
	}
	other, _, err := backup.GenerateKey("other")
	must.NoError(l.t, err)
	restore([]byte(other), "this key cannot decrypt the backup")
	restore(l.safe["backup.key"], `"name":"w9"`)
	m.says("this witness is now the Raft leader")
	l.isBack(m, 2)
	m.cut()
	l.hasNoKey(disk)
}
