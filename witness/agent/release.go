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
	// releaseRetryInterval is the time between two attempts. A new Raft leader gives every lease at
	// least an election timeout, so the release arrives before the lease expires.
	releaseRetryInterval  = 250 * time.Millisecond
	releaseAttemptTimeout = 3 * time.Second
)

// pendingRelease is a release that no witness has answered.
type pendingRelease struct {
	Lease   string             `json:"lease"`
	Request api.ReleaseRequest `json:"call"`
}

// send makes one attempt to deliver the release. It returns nil if no further attempt is needed:
// the witnesses have accepted the release, the session has ended, or the refusal is final.
func (p *pendingRelease) send(ctx context.Context, witnesses *leaseclient.Client) error {
	ctx, cancel := context.WithTimeout(ctx, releaseAttemptTimeout)
	defer cancel()
	from := origin{machine: p.Request.MachineID, boot: p.Request.BootID}
	_, err := witnesses.Call(ctx, p.Lease, "release", from.addTo(p.Request))
	// RuleLeaseDeferred asks for the release to be repeated, because the session is from another
	// boot and has not expired yet. RuleLeaseEnded means that the session has already ended.
	rule := leaseclient.RefusalRule(err)
	isFinalRefusal := client.IsFinal(err) && rule != api.RuleLeaseDeferred
	if rule == api.RuleLeaseEnded || isFinalRefusal {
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

// startReleaser starts cmd, which must call [ServeReleaser], as a detached process and logs the
// outcome. That process keeps sending the unconfirmed lease releases after the agent has exited.
func (j *releaseJob) startReleaser(cmd *exec.Cmd, log *slog.Logger) {
	if err := j.spawnReleaser(cmd); err != nil {
		log.Error("the agent is exiting without releasing its lease. The witnesses may treat this host as "+
			"failed and fence it. To prevent that, start the agent again", "err", err)
		return
	}
	log.Warn("no witness has confirmed the release of the lease yet. A background process keeps trying to release "+
		"it", "pid", cmd.Process.Pid)
}

// releaserWouldBeKilled reports whether all processes of this one's container or systemd unit are
// likely to be killed when it exits. In that case, `witness-agent exec` waits for the releaser, so
// that the lease release is not lost.
func releaserWouldBeKilled() bool {
	if os.Getpid() == 1 || os.Getenv("SYSTEMD_EXEC_PID") == strconv.Itoa(os.Getpid()) {
		return true
	}
	name, _ := os.ReadFile("/proc/1/comm")
	return os.Getppid() == 1 && slices.Contains(containerInits, strings.TrimSpace(string(name)))
}

// containerInits are the programs that run one child in a container, and exit with it.
var containerInits = []string{"tini", "docker-init", "podman-init", "dumb-init", "catatonit"}

// spawnReleaser starts cmd in its own session and with normal scheduling, and writes the job to its
// standard input. It does not wait for the process.
func (j *releaseJob) spawnReleaser(cmd *exec.Cmd) error {
	input, feed, err := os.Pipe()
	if err != nil {
		return err
	}
	defer feed.Close()
	cmd.Stdin = input
	cmd.Stdout = nil
	cmd.Stderr = nil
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

// closeInheritedFilesOnExec keeps the releaser from holding the pipes and locks of the agent's
// caller.
func closeInheritedFilesOnExec() {
	open, _ := os.ReadDir("/proc/self/fd")
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd > syscall.Stderr {
			syscall.CloseOnExec(fd)
		}
	}
}

// ServeReleaser is the main function of the releaser. It delivers the releases that it reads from
// input, and returns when the witnesses have answered all of them or a later agent has taken them
// over. It returns the context's error if ctx is done.
func ServeReleaser(ctx context.Context, input io.Reader) error {
	var job releaseJob
	if err := json.NewDecoder(input).Decode(&job); err != nil {
		return fmt.Errorf("the exiting agent's leases were not released. Its helper process could not read the list "+
			"of leases. Cause: %w", err)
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
	attempt()
	for len(job.Releases) > 0 && ctx.Err() == nil {
		retry.Sleep(ctx, releaseRetryInterval)
		attempt()
	}
	return ctx.Err()
}

// releaseCommand makes one attempt to deliver the release of `witness-agent exec`. It clears
// j.Releases if the release was delivered, if authentication fails, or if a later agent has removed
// the record file.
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

// releaseServices makes one attempt to deliver each release of `witness-agent run`, and removes the
// finished ones from j.Releases. It drops a release whose session is no longer in the state
// directory. It sends nothing while another agent holds the lock on that directory.
func (j *releaseJob) releaseServices(ctx context.Context, witnesses *leaseclient.Client, config *Config) {
	j.Releases = slices.DeleteFunc(j.Releases, func(p pendingRelease) bool {
		session, _ := os.ReadFile(filepath.Join(config.StateDir, p.Lease+".session"))
		return string(session) != p.Request.Session
	})
	lockFile, err := os.Open(filepath.Join(config.StateDir, "lock"))
	if err != nil {
		return
	}
	defer lockFile.Close()
	if syscall.Flock(int(lockFile.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return
	}
	done := make([]bool, len(j.Releases))
	var wg sync.WaitGroup
	for i := range j.Releases {
		wg.Go(func() { done[i] = releaseService(ctx, witnesses, config, &j.Releases[i]) })
	}
	wg.Wait()
	var remaining []pendingRelease
	for i, p := range j.Releases {
		if !done[i] {
			remaining = append(remaining, p)
		}
	}
	j.Releases = remaining
}

// releaseService sends one release, and reports whether no further attempt is needed. It sends the
// release only if the service is a replica or is stopped, because an operator may have promoted the
// service by hand during the outage.
func releaseService(ctx context.Context, witnesses *leaseclient.Client, config *Config, pending *pendingRelease) bool {
	lease := config.Leases[slices.IndexFunc(config.Leases, func(lease *Lease) bool {
		return lease.Name == pending.Lease
	})]
	scope := hook.Scope{Member: lease.Member, Holder: driver.Holder{Lease: lease.Name, Epoch: pending.Request.Epoch}}
	statusCtx, cancel := context.WithTimeout(hook.WithScope(ctx, scope), releaseAttemptTimeout)
	defer cancel()
	status, err := lease.Driver.Status(statusCtx)
	acceptsNoWrites := status.Role == driver.RoleReplica || status.Role == driver.RoleStopped
	if err != nil || !acceptsNoWrites {
		return false
	}
	pending.Request.Report.Position = status.Position
	pending.Request.Report.Ready = pending.Request.Report.Ready && status.Role == driver.RoleReplica
	err = pending.send(ctx, witnesses)
	return err == nil || client.AllErrorsMatch(err, client.IsAuthError)
}
