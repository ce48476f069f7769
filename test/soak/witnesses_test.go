//go:build integration

package soak

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/lab/etcdclient"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/entry"
)

// These files are in the working directory of all commands.
const (
	backupKeyFile = "backup.key"
	backupFile    = "quorate.backup"
)

// startWitnesses starts three witnesses with TLS. Each has its own clock and file system.
func (d *deployment) startWitnesses(t *testing.T) {
	d.witnesses = d.lab.InitWitnesses(t, lab.WitnessOptions{Prepare: func(n *lab.Node) {
		d.clocks[n.Host] = lab.NewClock(t)
		n.Host.LowerPriority()
		n.Program = d.programs.witness
		n.Wrapper = []string{"env", d.clocks[n.Host].Env}
		lab.MountSmallDisk(t, n.Dir)
		d.configurePorts(t, n)
	}})
	for i, n := range d.witnesses.Nodes {
		d.placeAtSite(t, sites[i], n.Host)
	}
	d.placeAtSite(t, sites[2], d.witnesses.Client)
}

// configurePorts adds the Sentinel port and the quorum device's certificates to a new witnessd.yaml.
func (d *deployment) configurePorts(t *testing.T, n *lab.Node) {
	config := regexp.MustCompile(`(?m)^qnetd:.*`).ReplaceAllLiteralString(
		lab.ReadFile(t, n.Dir, "witnessd.yaml"), strings.ReplaceAll(d.qnetdConfig, "$IP", n.Host.IP()),
	)
	config += fmt.Sprintf("sentinel: {listen: %q, anonymous: true}\n", n.Addr(sentinelPort))
	must.NoError(t, os.Chmod(lab.WriteFile(t, n.Dir, "witnessd.yaml", config), 0o600))
}

// destroyWitness kills a witness and erases its disk.
func destroyWitness(t *testing.T, n *lab.Node) {
	n.Host.KillAll(t)
	<-n.Done()
	for _, entry := range must.Get(os.ReadDir(n.Dir))(t) {
		must.NoError(t, os.RemoveAll(filepath.Join(n.Dir, entry.Name())))
	}
}

// joinWitness starts a witness with a new name on an erased machine.
func (d *deployment) joinWitness(t *testing.T, n *lab.Node) {
	d.replacements++
	n.Name = fmt.Sprint("w", len(sites)+d.replacements)
	out := d.witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "", "witness", "invite", n.Name, "--address", n.Host.IP())
	token := regexp.MustCompile(`qj1\.\S+`).FindString(out)
	must.Get(n.Host.Exec(t.Context(), lab.Command{Env: []string{"HOME=" + n.Dir}, Argv: []string{
		d.witnesses.CtlPath, "join", token, "--name", n.Name, "--address", n.Host.IP(),
		"--site", sites[slices.Index(d.witnesses.Nodes, n)], "--dir", n.Dir, "--data", n.Dir + "/data",
	}}))(t)
	d.configurePorts(t, n)
	d.witnesses.Start(t, n)
}

// replaceWitness follows docs/guides/replace-witness.md.
func (s *step) replaceWitness(t *testing.T) {
	n := s.pickRestartableWitness(t)
	destroyWitness(t, n)
	s.holdFault(t)
	s.witnesses.WaitCtlOutput(t, lab.DefaultTimeout, "", "witness", "remove", n.Name, "--reason", "its disk failed")
	s.joinWitness(t, n)
}

// restoreBackup destroys all witnesses, and rebuilds them as docs/guides/backup.md describes.
func (s *step) restoreBackup(t *testing.T) {
	s.witnesses.Ctl(t, "backup", "create", "--out", backupFile)
	keys := lab.WriteFile(t, s.lab.DataDir(), "keys.json", s.witnesses.Ctl(t, "audit", "keys", "-o", "json"))
	for _, n := range s.witnesses.Nodes {
		destroyWitness(t, n)
	}
	s.holdFault(t)
	first := s.witnesses.Nodes[0]
	config := lab.WriteFile(t, first.Dir, "witnessd.yaml", strings.NewReplacer(
		"w1", first.Name, "/var/lib/quorate", first.Dir+"/data",
	).Replace(s.restoreConfig))
	s.configurePorts(t, first)
	first.Host.Run(t, first.Program, "restore", "--config", config, "--backup", backupFile, "--key", backupKeyFile,
		"--keys", keys, "--by", "anna")
	s.witnesses.Start(t, first)
	for _, n := range s.witnesses.Others(first) {
		s.joinWitness(t, n)
	}
}

// upgradeWitnesses performs the rolling upgrade of docs/guides/maintenance.md.
func (s *step) upgradeWitnesses(t *testing.T) {
	leader := s.witnesses.WaitLeader(t)
	for _, n := range append(s.witnesses.Others(leader), leader) {
		n.Stop(t)
		n.Program = s.programs.nextWitness
		s.witnesses.Start(t, n)
		s.waitUntil(t, "the upgrade of "+n.Name, s.checkWitnesses)
	}
	s.waitUntil(t, "the next feature level", func(ctx context.Context) error {
		status, err := leader.Status(ctx)
		return errors.Join(err, lab.ErrorUnless(status.Level > int(entry.MaxFeatureLevel), status))
	})
}

func (s *step) killWitness(t *testing.T) {
	n := s.pickRestartableWitness(t)
	n.Kill()
	s.holdFault(t)
	s.witnesses.Start(t, n)
}

func (s *step) pauseWitness(t *testing.T) {
	n := s.pickWitness(t, s.witnesses.Nodes)
	n.Signal(syscall.SIGSTOP)
	s.holdFault(t)
	n.Signal(syscall.SIGCONT)
}

// partitionWitness cuts one direction between a witness and one witness, both, or all other hosts.
func (s *step) partitionWitness(t *testing.T) {
	n := s.pickWitness(t, s.witnesses.Nodes)
	peers := lab.Map(s.witnesses.Others(n), func(n *lab.Node) *lab.Host { return n.Host })
	s.cutOneWay(t, n.Host, pickOne(s.random, peers[:1], peers, s.lab.Hosts()))
}

// jumpWitnessClock also checks that the witness really sees the wrong time.
func (s *step) jumpWitnessClock(t *testing.T) {
	n := s.pickWitness(t, s.witnesses.Nodes)
	offset := s.jumpClock(n.Host)
	s.waitUntil(t, "the clock jump", func(ctx context.Context) error {
		_, date, err := readProfile(ctx, n, "goroutine")
		seen := time.Until(date)
		return errors.Join(err, lab.ErrorUnless((seen-offset).Abs() < offset.Abs()/2, seen))
	})
	s.holdFault(t)
	s.clocks[n.Host].SetOffset(0)
}

// slowDownDisk delays every fsync of a witness.
func (s *step) slowDownDisk(t *testing.T) {
	n := s.pickWitness(t, s.witnesses.Nodes)
	delay := pickOne(s.random, 200*time.Millisecond, time.Second, 10*time.Second)
	s.logProgress("  each fsync takes %s", delay)
	tracer := n.Host.MustStart(t, lab.Command{Name: fmt.Sprint("strace-", s.number), Argv: []string{
		"strace", "-f", "-p", fmt.Sprint(n.PID), "-e", "signal=none", "-e", "trace=fsync,fdatasync",
		"-e", fmt.Sprint("inject=fsync,fdatasync:delay_exit=", delay.Microseconds()),
	}})
	s.waitUntil(t, "a delayed fsync", func(ctx context.Context) error {
		s.tryWriteKey(ctx, t)
		return lab.CheckContains(tracer.Output(), "DELAYED")
	})
	s.holdFault(t)
	tracer.Stop(t)
}

// fillDisk leaves a witness without free space. The witness may exit, and is then started again.
func (s *step) fillDisk(t *testing.T) {
	n := s.pickRestartableWitness(t)
	filler := filepath.Join(n.Dir, "filler")
	lab.FillDisk(t, filler)
	s.tryWriteKey(t.Context(), t)
	s.keepRunning(t, 70*time.Second) // This includes a scheduled backup.
	must.NoError(t, os.Remove(filler))
	if n.Exited() {
		s.logProgress("  %s has exited: %v", n.Name, n.Err())
		s.witnesses.Start(t, n)
	}
}

// tryWriteKey makes the witnesses write to their disks. A disk fault may make the request fail.
func (d *deployment) tryWriteKey(ctx context.Context, t *testing.T) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	client := etcdclient.NewTLS(t, d.witnesses.Client, d.witnesses.Admin.TLS(), d.witnesses.Addrs(lab.EtcdPort)...)
	defer client.Close()
	_, _ = client.Put(ctx, "/soak", "x")
}
