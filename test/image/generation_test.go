//go:build integration

package image

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// TestRestoredMachine puts the appliance w1 back while w2, which alone knows more, is off.
// w3 was off before, and has nothing to hold against w1: only the hypervisor can tell.
func TestRestoredMachine(t *testing.T) {
	needFull(t, *arch == "amd64", "`make image-test` runs this one, for amd64: only there has QEMU a generation ID")
	t.Run("disk", func(t *testing.T) { restoreMachine(t, false) })
	t.Run("memory", func(t *testing.T) { restoreMachine(t, true) })
}

func restoreMachine(t *testing.T, memory bool) {
	const device = "vmgenid,guid=01234567-89ab-cdef-0123-00000000000"
	r, dir := newRack(t), t.TempDir()
	disk, _ := flash(t, appliance(t, "v9.1.0"), r.founding()...)
	w1 := r.start(1, disk, "-device", device+"1", "-qmp", "unix:"+dir+"/qmp,server=on,wait=off")
	w1.says("this witness is now the Raft leader")
	w2, w3 := r.process(2), r.process(3)
	r.votes(w1, w2.vm, w3.vm)

	w3.off()
	r.snapshot(dir, disk)
	r.declare(w2.vm) // acknowledged by w1 and w2
	w2.off()
	w1.cut()

	options := []string{"-device", device + "2", "-qmp", "unix:" + dir + "/qmp2,server=on,wait=off"}
	if memory {
		options = append(options, "-incoming", "exec:cat "+dir+"/memory")
	}
	w3.on()
	began := time.Now()
	w1 = r.start(1, filepath.Join(dir, filepath.Base(disk)), options...)
	if memory {
		qemu := r.monitor(dir + "/qmp2")
		qemu("info status", "paused\\r")
		qemu("cont", "")
		w1.says("VM generation ID changed")
	}
	w1.says("witness started")
	runs := time.Now()
	// A witness that has not heard a majority since its start knows no admin, and only says why.
	for _, who := range []string{w3.client, r.client} {
		for _, m := range []*vm{w3.vm, w1} {
			text := r.shows(who, m, "is waiting for w2 to report the latest Raft log position", "status")
			t.Logf("status at %s, %.1f s after the restore and %.1f s after witnessd began:\n%s", m.address, time.Since(began).Seconds(), time.Since(runs).Seconds(), text)
		}
	}
	for range 10 { // time for many elections
		time.Sleep(time.Second)
		if text := r.shows(w3.client, w3.vm, "reported by", "status"); !strings.Contains(text, "index 0,") {
			t.Fatalf("w1 and w3 are a majority:\n%s", text)
		}
	}

	w2.on() // as status says
	began = time.Now()
	r.votes(w1, w2.vm, w3.vm)
	t.Logf("all three vote %.1f s after the start of w2", time.Since(began).Seconds())
	r.shows(r.client, w3.vm, "No entries are known to be lost", "events")
	w2.off() // one more may fail, and what only that one had is still there
	r.writes([]*vm{w1, w3.vm}, "without w2")
	r.serves(w1)
}

func (r *rack) until(what string, f func(context.Context) error) {
	r.t.Helper()
	until(r.t, 2*time.Minute, what, f)
}

// shows waits until witnessctl, asking one witness, prints a text.
func (r *rack) shows(client string, m *vm, want, verb string) (text string) {
	r.t.Helper()
	r.until(verb+" with "+want, func(ctx context.Context) (err error) {
		text, err = r.desk.Exec(ctx, lab.Command{
			Argv: []string{ctl(r.t), verb, "--server", "https://" + m.address + ":8080"}, Env: []string{"QUORATE_CONFIG=" + filepath.Join(client, "client.yaml")},
		})
		if err != nil {
			text += err.Error()
		}
		if !strings.Contains(text, want) {
			return errors.New(text)
		}
		return nil
	})
	return text
}

// process is a witness beside the machines, which costs less than one.
type process struct {
	*vm            // only its address, and the way there
	client  string // folder of the configuration with which witnessctl asks as this witness
	on, off func()
}

func (r *rack) process(number int) process {
	t, name, address, dir := r.t, fmt.Sprint("w", number), fmt.Sprint("10.0.2.1", number), r.t.TempDir()
	t.Helper()
	host, err := r.lab.NewHost(t.Context(), name, address)
	must.NoError(t, err)
	token := r.invite(name)
	out, err := host.Exec(t.Context(), lab.Command{Env: []string{"HOME=" + dir}, Argv: []string{
		ctl(t), "-o", "json", "join", token, "--name", name, "--address", address, "--site", name, "--dir", dir + "/etc", "--data", dir + "/data", "--no-start",
	}})
	must.NoError(t, err)
	var made struct{ Client string }
	must.NoError(t, json.Unmarshal([]byte(out), &made))
	p := process{client: filepath.Dir(made.Client), vm: &vm{t: t, address: address, reach: r.desk.DialContext}}
	p.on = func() {
		_, err := host.Start(lab.Command{Argv: []string{filepath.Join(bin, *arch, "v9.1.0", "witnessd"), "--config", dir + "/etc/witnessd.yaml"}})
		must.NoError(t, err)
	}
	p.off = func() { host.KillAll(t) }
	t.Cleanup(p.off) // before its folder goes
	p.on()
	return p
}

// snapshot copies memory and disk of one moment into dir; the machine goes on.
func (r *rack) snapshot(dir, disk string) {
	qemu := r.monitor(dir + "/qmp")
	qemu("stop", "")
	qemu(`migrate "exec:cat >`+dir+`/memory"`, "")
	qemu("info migrate", "completed")
	command(r.t, nil, "cp", "--sparse=always", disk, disk+".vars", dir)
	qemu("cont", "")
}

// monitor returns a function that gives QEMU an order until the answer has a text.
func (r *rack) monitor(socket string) func(order, want string) {
	var conn net.Conn
	r.until("the monitor of QEMU", func(context.Context) (err error) {
		conn, err = net.Dial("unix", socket)
		return err
	})
	r.t.Cleanup(func() { _ = conn.Close() })
	_ = conn.SetDeadline(time.Now().Add(bootBound))
	in := json.NewDecoder(conn)
	ask := func(request string) string {
		_, err := fmt.Fprintln(conn, request)
		var answer struct{ Return, Error json.RawMessage }
		for err == nil && answer.Return == nil && answer.Error == nil { // events come in between
			err = in.Decode(&answer)
		}
		if err != nil || answer.Error != nil {
			r.t.Fatalf("%s: %s, %v", request, answer.Error, err)
		}
		return string(answer.Return)
	}
	ask(`{"execute": "qmp_capabilities"}`)
	return func(order, want string) {
		r.until(order, func(context.Context) error {
			if got := ask(fmt.Sprintf(`{"execute": "human-monitor-command", "arguments": {"command-line": %q}}`, order)); !strings.Contains(got, want) {
				return fmt.Errorf("%s, not %s", got, want)
			}
			return nil
		})
	}
}
