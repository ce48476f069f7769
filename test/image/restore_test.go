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

// restoreTest is a rack (a network of virtual machines) whose operator has a backup.
type restoreTest struct {
	*rack
	image          *image.Appliance
	restoreFiles   map[string][]byte // restoreFiles holds the backup and its keys by file name.
	databaseTLS    *tls.Config
	previousStatus adminapi.StatusBody
}

// TestAllAreLost loses all three appliances, and restores their backup onto three new ones. Then
// two of the new ones are lost, and the third continues alone. Finally that one is lost too, and
// the backup is restored in two more ways.
func TestAllAreLost(t *testing.T) {
	requireFullRun(t, true, "`make image-test` runs this one: it needs three machines at a time")
	rt := &restoreTest{rack: newRack(t), image: newAppliance(t, "v9.1.0")}
	disk, _ := flashDisk(t, rt.image, rt.firstWitnessFiles()...)
	old := rt.joinTwoMachines(rt.startMachine(1, disk), rt.flashBlankDisk(), rt.flashBlankDisk(), "w2", "w3")
	rt.configureAndBackUp(old[0])
	for _, m := range old {
		m.cutPower()
	}

	disk, second, third := rt.flashDiskWithBackup("w4"), rt.flashBlankDisk(), rt.flashBlankDisk()
	began := time.Now()
	first := rt.startMachine(1, disk)
	first.waitForConsole("Restored the backup taken at")
	rt.checkRestored(first, 2)
	serves := time.Since(began)
	machines := rt.joinTwoMachines(first, second, third, "w5", "w6")
	t.Logf("RESTORE: the first serves %.1f s after its power-on, all three vote after %.1f s",
		serves.Seconds(), time.Since(began).Seconds())
	rt.checkDatabaseAccess(machines)
	for _, m := range machines {
		m.cutPower()
	}
	rt.checkBackupKeyErased(disk)

	rt.checkSingleWitnessRecovery(second)
	rt.checkRestoreAfterPowerCut()
	rt.checkRestoreViaSetupPage()
}

// flashBlankDisk returns a disk image of an unconfigured appliance.
func (rt *restoreTest) flashBlankDisk() string {
	disk, _ := flashDisk(rt.t, rt.image)
	return disk
}

// flashDiskWithBackup returns a disk image for machine 1 that restores the backup as the named
// witness when it boots.
func (rt *restoreTest) flashDiskWithBackup(name string) string {
	files := []image.File{rackSettingsFile(1, "name: "+name+"\n")}
	for name, raw := range rt.restoreFiles {
		files = append(files, image.File{Path: "/restore/" + name, Data: raw})
	}
	disk, _ := flashDisk(rt.t, rt.image, files...)
	return disk
}

// retryCtl runs witnessctl until it succeeds, and decodes its JSON output into out.
func (rt *restoreTest) retryCtl(out any, args ...string) {
	rt.t.Helper()
	rt.waitFor(strings.Join(args, " "), func(context.Context) error { return rt.runCtlJSON(out, args...) })
}

func (rt *restoreTest) fetchStatus(m *vm) (s adminapi.StatusBody) {
	rt.waitFor("the status", func(ctx context.Context) error {
		raw, err := m.callAPI(ctx, rt.clientTLS, "GET", "/v1/status", "")
		return errors.Join(err, json.Unmarshal([]byte(raw), &s))
	})
	return s
}

// joinTwoMachines boots two more machines from the disk images second and third, and joins them to
// the first under the given names. It returns all three machines once they vote.
func (rt *restoreTest) joinTwoMachines(first *vm, second, third string, names ...string) []*vm {
	first.waitForConsole("this witness is now the Raft leader")
	machines := []*vm{first}
	for i, disk := range []string{second, third} {
		token := rt.createJoinToken(names[i])
		copyToBootPartition(rt.t, disk, rackSettingsFile(2+i, "name: "+names[i]+"\njoin: "+token+"\n"))
		machines = append(machines, rt.startMachine(2+i, disk))
	}
	rt.waitForAllVoters(machines...)
	return machines
}

// configureAndBackUp configures a zone and a Patroni cluster, issues a certificate for that
// cluster, and takes a backup. It keeps the certificate, the backup and the current status in rt.
func (rt *restoreTest) configureAndBackUp(m *vm) {
	private, public, err := backup.GenerateKey("test")
	must.NoError(rt.t, err)
	config := strings.NewReplacer("files, kind: corosync", "demo, kind: patroni, fencing: none", ", node_id: 1", "",
		", node_id: 2", "").Replace(rackConfig) +
		"backup: {recipients: [" + public + "]}\n"
	rt.waitFor("the configuration", func(ctx context.Context) error {
		_, err := m.callAPI(ctx, rt.clientTLS, "PUT", "/v1/config?by=test", config)
		return err
	})
	dir := rt.t.TempDir()
	var keys json.RawMessage
	rt.retryCtl(new(any), "access", "grant", "patroni", "cluster:demo", "--reason", "its Patroni")
	rt.retryCtl(new(any), "cert", "issue", "patroni", "--out", dir)
	rt.retryCtl(new(any), "backup", "create", "--out", dir+"/backup")
	rt.retryCtl(&keys, "audit", "keys")
	rt.previousStatus = rt.fetchStatus(m)
	raw, readErr := os.ReadFile(dir + "/backup")
	cert, err := tls.LoadX509KeyPair(dir+"/patroni.pem", dir+"/patroni.key")
	must.NoError(rt.t, errors.Join(err, readErr))
	rt.databaseTLS = &tls.Config{RootCAs: rt.clientTLS.RootCAs, Certificates: []tls.Certificate{cert}}
	rt.restoreFiles = map[string][]byte{"quorate.backup": raw, "backup.key": []byte(private), "keys.json": keys}
}

// checkDatabaseAccess verifies that the Patroni certificate from before the backup can still write
// to the etcd API.
func (rt *restoreTest) checkDatabaseAccess(machines []*vm) {
	r := *rt.rack
	r.clientTLS = rt.databaseTLS
	r.checkEtcdWrite(machines, fmt.Sprint("by the database at ", time.Now()))
}

// checkRestored verifies that a machine serves as the only witness and accepts the old
// certificates. It must have a new cluster ID, the given incarnation number, and a higher Raft
// index than before.
func (rt *restoreTest) checkRestored(m *vm, incarnation int) {
	rt.t.Helper()
	rt.checkDatabaseAccess([]*vm{m})
	rt.checkServes(m)
	now := rt.fetchStatus(m)
	if len(now.Witnesses) != 1 || now.ClusterID == rt.previousStatus.ClusterID || now.Index <= rt.previousStatus.Index {
		rt.t.Fatalf("now: %+v\nbefore: %+v", now, rt.previousStatus)
	}
	rt.waitForCtlOutput(rt.clientDir, m, fmt.Sprintf(
		"new witness cluster ID %s, incarnation %d,", now.ClusterID, incarnation),
		"events")
	rt.previousStatus = now
}

// checkBackupKeyErased verifies that the backup's private key appears nowhere in the raw disk
// image, and that the restore directory is gone.
func (rt *restoreTest) checkBackupKeyErased(disk string) {
	_, secret, _ := strings.Cut(string(rt.restoreFiles["backup.key"]), "AGE-SECRET-KEY-")
	grep := exec.Command("grep", "-qzF", strings.TrimSpace(secret), disk)
	if err := grep.Run(); grep.ProcessState.ExitCode() != 1 {
		rt.t.Errorf("the key of the backup is still on the disk: %v", err)
	}
	rt.checkFileRemoved(disk, "restore")
}

// checkFileRemoved verifies that the root directory of the boot partition has no entry with the
// given name.
func (rt *restoreTest) checkFileRemoved(disk, name string) {
	if files := runCommand(rt.t, nil, "mdir", "-b", "-i", disk+"@@1M", "::/"); strings.Contains(files, name) {
		rt.t.Errorf("%s is still on the partition:\n%s", name, files)
	}
}

// checkSingleWitnessRecovery makes w5 continue alone through a recover.yaml file. A file that omits
// a lost witness must be refused. A valid file must take effect despite a power cut, and only once.
func (rt *restoreTest) checkSingleWitnessRecovery(disk string) {
	startWithRecoverFile := func(lost string) *vm {
		copyToBootPartition(rt.t, disk, image.File{
			Path: "/recover.yaml",
			Data: []byte("witness: w5\ncluster: quorate\ni_have_lost: " + lost + "\n"),
		})
		return rt.startMachine(2, disk)
	}
	m := startWithRecoverFile("w4")
	m.waitForConsole(
		"recover.yaml was not applied. Cause: cannot recover, because the list of lost witnesses does not include w6",
	)
	m.waitForConsole("witness started")
	m.cutPower()
	rt.checkFileRemoved(disk, "recover.yaml")

	m = startWithRecoverFile("w4, w6")
	m.waitForConsole("lists these witnesses as permanently lost")
	m.cutPower()
	rt.checkFileRemoved(disk, "recover.yaml")
	m = rt.startMachine(2, disk)
	m.waitForConsole("this witness is now the Raft leader")
	rt.checkRestored(m, 3)
	m.cutPower()

	m = startWithRecoverFile("w4, w6")
	m.waitForConsole("recover.yaml was not applied")
	m.waitForConsole("earlier, at ")
	if now := rt.fetchStatus(m); now.ClusterID != rt.previousStatus.ClusterID {
		rt.t.Errorf("it has recovered twice: %s after %s", now.ClusterID, rt.previousStatus.ClusterID)
	}
	m.cutPower()
}

// checkRestoreAfterPowerCut cuts the power after the restore has written the Raft log, just before
// the machine becomes a witness. The next boot must complete the restore.
func (rt *restoreTest) checkRestoreAfterPowerCut() {
	disk := rt.flashDiskWithBackup("w7")
	m := rt.startMachine(1, disk)
	m.waitForConsole("Restored the backup taken at")
	m.cutPower()
	m = rt.startMachine(1, disk)
	m.waitForConsole("this witness is now the Raft leader")
	rt.t.Logf("the restore ran again after the power cut: %t",
		strings.Contains(strings.Join(m.consoleLines(), "\n"), "Restored the backup taken at"))
	rt.checkRestored(m, 2)
	m.cutPower()
	rt.checkBackupKeyErased(disk)
}

// checkRestoreViaSetupPage boots a machine with a wrong clock, which therefore refuses the backup
// on its boot partition. The test then restores through the setup page, where the browser supplies
// the time.
func (rt *restoreTest) checkRestoreViaSetupPage() {
	disk := rt.flashDiskWithBackup("w8")
	m := rt.startMachine(1, disk, "-rtc", "base=2001-01-01")
	m.waitForConsole("the clock of this machine may be wrong")
	p := m.openSetupPage()
	send := func(method, path string, body []byte) string {
		text, err := sendHTTPRequest(rt.t.Context(), p.client, method, p.url+path,
			http.Header{"Quorate-Code": {p.code}}, string(body))
		if text == "" && err != nil { // A refusal has a response body, which the caller checks.
			rt.t.Fatal(err)
		}
		return text
	}
	restore := func(key []byte, want string) {
		send("PUT", "/restore/quorate.backup", rt.restoreFiles["quorate.backup"])
		send("PUT", "/restore/backup.key", key)
		send("PUT", "/restore/clock.txt", []byte(time.Now().UTC().Format(time.RFC3339Nano)))
		request := fmt.Appendf(nil, `{"code":%q,"restore":true,"settings":{"name":"w9","address":"10.0.2.11/24"}}`,
			p.code)
		if got := send("POST", "/take", request); !strings.Contains(got, want) {
			rt.t.Fatalf("the setup page returned %s, want %s", got, want)
		}
	}
	other, _, err := backup.GenerateKey("other")
	must.NoError(rt.t, err)
	restore([]byte(other), "this key cannot decrypt the backup")
	restore(rt.restoreFiles["backup.key"], `"name":"w9"`)
	m.waitForConsole("this witness is now the Raft leader")
	rt.checkRestored(m, 2)
	m.cutPower()
	rt.checkBackupKeyErased(disk)
}
