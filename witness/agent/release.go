package agent

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/quorate/quorate/internal/retry"
	"github.com/quorate/quorate/witness/agent/driver"
	"github.com/quorate/quorate/witness/agent/hook"
	"github.com/quorate/quorate/witness/agent/leaseclient"
	"github.com/quorate/quorate/witness/api"
	"github.com/quorate/quorate/witness/client"
)

// An agent may have to exit while the witnesses are unreachable. When they return, they would take
// its unreleased lease for that of a hung primary, and fence a healthy host. The agent therefore
// leaves a background process, the releaser, which delivers the release however long that takes.

const (
	// releasePause is the time between two attempts. A new Raft leader gives every lease at least an
	// election timeout, so the release arrives before the lease expires.
	releasePause = 250 * time.Millisecond
	releaseLimit = 3 * time.Second
)

// pendingRelease is a release that no witness has answered.
type pendingRelease struct {
	Lease   string             `json:"lease"`
	Request api.ReleaseRequest `json:"call"`
}

// send makes one attempt. It returns nil if the session needs no further release.
func (p *pendingRelease) send(ctx context.Context, witnesses *leaseclient.Client) error {
	ctx, cancel := context.WithTimeout(ctx, releaseLimit)
	defer cancel()
	from := origin{machine: p.Request.MachineID, boot: p.Request.BootID}
	_, err := witnesses.Call(ctx, p.Lease, "release", from.addTo(p.Request))
	rule := leaseclient.RefusalRule(err)
	if rule == api.RuleLeaseEnded || client.IsFinal(err) && rule != api.RuleLeaseDeferred {
		return nil
	}
	return err
}

// releaseJob is what a releaser reads from its standard input. It contains secrets.
type releaseJob struct {
	Client   leaseclient.Config `json:"client"`
	Releases []pendingRelease   `json:"releases"`

	// AgentConfig is the agent.yaml of `witness-agent run`.
	AgentConfig []byte `json:"agent_config,omitempty"`
	// ExecRecord is the file in which `witness-agent exec` has kept its session, if there is one.
	ExecRecord string `json:"exec_record,omitempty"`
}

// start runs a command that calls [ServeReleaser], detached from this process and from its caller.
func (j *releaseJob) start(cmd *exec.Cmd, log *slog.Logger) {
	if err := j.spawn(cmd); err != nil {
		log.Error("the agent is exiting without releasing its lease. The witnesses may treat this host as "+
			"failed and fence it. To prevent that, start the agent again", "err", err)
		return
	}
	log.Warn("the lease is not released yet, because no witness has confirmed the release. "+
		"A background process keeps trying to release the lease", "pid", cmd.Process.Pid)
}

// releaserWouldBeKilled reports whether all processes of this one's container or systemd unit are
// likely to be killed when it exits.
func releaserWouldBeKilled() bool {
	if os.Getpid() == 1 || os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) {
		return true
	}
	name, _ := os.ReadFile("/proc/1/comm")
	return os.Getppid() == 1 && slices.Contains(containerInits, strings.TrimSpace(string(name)))
}

// containerInits are the programs that run one child in a container, and exit with it.
var containerInits = []string{"tini", "docker-init", "podman-init", "dumb-init", "catatonit"}

func (j *releaseJob) spawn(cmd *exec.Cmd) error {
	input, feed, err := os.Pipe()
	if err != nil {
		return err
	}
	defer feed.Close()
	cmd.Stdin, cmd.Stdout, cmd.Stderr = input, nil, nil
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	closeInheritedFilesOnExec()

	// The child inherits the scheduling of this thread, which may be real-time.
	runtime.LockOSThread()
	_ = unix.SchedSetAttr(0, &unix.SchedAttr{Policy: unix.SCHED_NORMAL}, 0)
	err = cmd.Start()
	runtime.UnlockOSThread()
	_ = input.Close()
	if err != nil {
		return err
	}
	return json.NewEncoder(feed).Encode(j)
}

// closeInheritedFilesOnExec keeps the releaser from holding the pipes and locks of the agent's caller.
func closeInheritedFilesOnExec() {
	open, _ := os.ReadDir("/proc/self/fd")
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd > syscall.Stderr {
			syscall.CloseOnExec(fd)
		}
	}
}

// ServeReleaser delivers the releases that it reads from input. It returns when all of them are
// answered, or when a later agent has taken care of them.
func ServeReleaser(ctx context.Context, input io.Reader) error {
	var job releaseJob
	if err := json.NewDecoder(input).Decode(&job); err != nil {
		return fmt.Errorf("cannot read the list of leases to release: %w", err)
	}
	witnesses, err := leaseclient.New(job.Client)
	if err != nil {
		return err
	}
	attempt := func() { job.releaseCommand(ctx, witnesses) }
	if job.AgentConfig != nil {
		config, err := ParseConfig(job.AgentConfig)
		if err != nil {
			return err
		}
		attempt = func() { job.releaseServices(ctx, witnesses, config) }
	}
	for attempt(); len(job.Releases) > 0 && ctx.Err() == nil; attempt() {
		retry.Sleep(ctx, releasePause)
	}
	return ctx.Err()
}

// releaseCommand makes one attempt for `witness-agent exec`.
func (j *releaseJob) releaseCommand(ctx context.Context, witnesses *leaseclient.Client) {
	if _, err := os.Stat(j.ExecRecord); j.ExecRecord != "" && errors.Is(err, os.ErrNotExist) {
		j.Releases = nil
		return
	}
	err := j.Releases[0].send(ctx, witnesses)
	if err == nil {
		_ = os.Remove(j.ExecRecord)
	}
	if err == nil || client.AllErrorsMatch(err, client.IsAuthError) {
		j.Releases = nil
	}
}

// releaseServices makes one attempt for `witness-agent run`. It does nothing while an agent runs.
func (j *releaseJob) releaseServices(ctx context.Context, witnesses *leaseclient.Client, config *Config) {
	j.Releases = slices.DeleteFunc(j.Releases, func(p pendingRelease) bool {
		session, _ := os.ReadFile(filepath.Join(config.StateDir, p.Lease+".session"))
		return string(session) != p.Request.Session
	})
	locked, err := os.Open(filepath.Join(config.StateDir, "lock"))
	if err != nil {
		return
	}
	defer locked.Close()
	if syscall.Flock(int(locked.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return
	}
	done := make([]bool, len(j.Releases))
	var all sync.WaitGroup
	for i := range j.Releases {
		all.Go(func() { done[i] = releaseService(ctx, witnesses, config, &j.Releases[i]) })
	}
	all.Wait()
	var left []pendingRelease
	for i, p := range j.Releases {
		if !done[i] {
			left = append(left, p)
		}
	}
	j.Releases = left
}

// releaseService reports whether a release needs no further attempt. It checks the service first,
// because an operator may have promoted the service by hand during the outage.
func releaseService(ctx context.Context, witnesses *leaseclient.Client, config *Config, p *pendingRelease) bool {
	l := config.Leases[slices.IndexFunc(config.Leases, func(l *Lease) bool { return l.Name == p.Lease })]
	scope := hook.Scope{Member: l.Member, Holder: driver.Holder{Lease: l.Name, Epoch: p.Request.Epoch}}
	limited, cancel := context.WithTimeout(hook.WithScope(ctx, scope), releaseLimit)
	defer cancel()
	status, err := l.Driver.Status(limited)
	if err != nil || status.Role != driver.RoleReplica && status.Role != driver.RoleStopped {
		return false
	}
	p.Request.Report.Position = status.Position
	p.Request.Report.Ready = p.Request.Report.Ready && status.Role == driver.RoleReplica
	err = p.send(ctx, witnesses)
	return err == nil || client.AllErrorsMatch(err, client.IsAuthError)
}
