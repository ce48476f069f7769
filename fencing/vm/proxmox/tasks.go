//go:build vmclients

package proxmox

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
)

const (
	// listLimit replaces the default of 50 entries for task lists and task logs.
	listLimit = 1000
	// backupLogLimit is the number of lines that are read from the log of a backup job.
	backupLogLimit = 100_000
	// killDelaySeconds is how long a stop task waits between SIGTERM and SIGKILL.
	killDelaySeconds = 10
	// restartLimitSeconds bounds the time from the end of a reboot task to the start of the VM.
	// `qm cleanup`, which starts the VM, waits up to 60 s for its lock file and 30 s for QEMU.
	restartLimitSeconds = 120
)

// harmlessTasks lists the types of tasks that never start a stopped VM. A backup starts the VM only
// if it has found the VM running, and isInBackupJob detects that case.
var harmlessTasks = []string{"qmstop", "qmshutdown", "hastop", "vncproxy", "vzdump"}

// task is an entry of a node's task list. Its times are seconds by the clock of that node.
type task struct {
	UPID      string `json:"upid"`
	Type      string `json:"type"`
	Status    string `json:"status"`
	StartTime int64  `json:"starttime"`
	EndTime   int64  `json:"endtime"`
}

func (t task) isActive() bool { return t.EndTime == 0 }

// ranBefore reports whether t did its work before a finished task. The start times alone do not show
// that, because tasks that wait for the VM's lock file get it in any order.
func (t task) ranBefore(other task) bool {
	return !t.isActive() && t.StartTime < other.StartTime && t.EndTime <= other.EndTime
}

func isSuccess(exitStatus string) bool {
	return exitStatus == "OK" || strings.HasPrefix(exitStatus, "WARNINGS: ")
}

// inspectTasks returns PowerOff unless the tasks of a stopped VM show that the VM is about to start,
// or that its process may still exist. It considers the tasks of all users, so its result does not
// depend on which witness stopped the VM.
func (e *endpoint) inspectTasks(ctx context.Context, guest resource) (observation, error) {
	if isActive, err := e.isInBackupJob(ctx, guest); err != nil || isActive {
		return observation{state: fencing.PowerTransition, summary: "stopped, but the VM's backup is still " +
			"running and may restart the VM"}, err
	}
	path := fmt.Sprintf("%s/tasks?source=all&limit=%d&vmid=%d", nodePath(guest.Node), listLimit, guest.VMID)
	tasks, err := fetchData[[]task](ctx, e, path)
	if err != nil {
		return observation{}, err
	}
	var lastStart task
	var newest int64
	for _, t := range tasks {
		if t.isActive() && !slices.Contains(harmlessTasks, t.Type) {
			return observation{state: fencing.PowerTransition, summary: "stopped, but busy with task " + t.Type}, nil
		}
		// A start succeeds only after the previous process has exited, and it ends a pending reboot.
		if t.Type == "qmstart" && isSuccess(t.Status) && t.StartTime > lastStart.StartTime {
			lastStart = t
		}
		newest = max(newest, t.StartTime)
	}
	for _, t := range tasks {
		if t.ranBefore(lastStart) {
			continue
		}
		// A reboot task only shuts the VM down. Another process starts the VM a moment later.
		if t.Type == "qmreboot" && isSuccess(t.Status) && newest < t.EndTime+restartLimitSeconds {
			return observation{state: fencing.PowerTransition, summary: "stopped, rebooting"}, nil
		}
		if killed, err := e.hasSentSIGKILL(ctx, guest.Node, t); err != nil || killed {
			const summary = "stopped, but QEMU may have survived SIGKILL"
			return observation{state: fencing.PowerUnknown, summary: summary, wasKilled: true}, err
		}
	}
	return observation{state: fencing.PowerOff}, nil
}

// logLine is a line in the log of a task.
type logLine struct {
	Text string `json:"t"`
}

func (e *endpoint) readTaskLog(ctx context.Context, node string, t task, limit int) ([]logLine, error) {
	lines, err := fetchData[[]logLine](ctx, e, fmt.Sprintf("%s/log?limit=%d", taskPath(node, t.UPID), limit))
	// The API reports a missing log file as a successful response with this line.
	if len(lines) == 1 && strings.HasPrefix(lines[0].Text, "unable to open file") && t.isActive() {
		return nil, responseError{fmt.Errorf("stopped, but an active %s task has no log and may restart it", t.Type)}
	}
	return lines, err
}

// isInBackupJob reports whether a backup job has started on the VM, and has not finished with it. A
// backup in stop mode starts the VM again. The lock does not show that before the job has set it, or
// after `qm unlock`. The task of a job with several guests has no VMID, so only its log names the VM
// (PVE/VZDump.pm in pve-manager 9.2).
func (e *endpoint) isInBackupJob(ctx context.Context, guest resource) (bool, error) {
	path := fmt.Sprintf("%s/tasks?source=active&typefilter=vzdump&limit=%d", nodePath(guest.Node), listLimit)
	jobs, err := fetchData[[]task](ctx, e, path)
	if err != nil {
		return false, err
	}
	backup := fmt.Sprintf("Backup of VM %d ", guest.VMID)
	for _, job := range jobs {
		lines, err := e.readTaskLog(ctx, guest.Node, job, backupLogLimit)
		if err != nil {
			return false, err
		}
		isActive := false
		for _, line := range lines {
			hasEnded := strings.Contains(line.Text, "Finished "+backup) || strings.Contains(line.Text, backup+"failed")
			isActive = !hasEnded && (isActive || strings.Contains(line.Text, "Starting "+backup))
		}
		// The unread part of a longer log may name the VM.
		if isActive || len(lines) >= backupLogLimit {
			return true, nil
		}
	}
	return false, nil
}

// hasSentSIGKILL reports whether a task had to kill QEMU. Such a task removes the PID file one second
// later, and the VM then reads "stopped". A process that waits for stalled storage outlives SIGKILL,
// and its write can still reach the disk.
func (e *endpoint) hasSentSIGKILL(ctx context.Context, node string, t task) (bool, error) {
	isStop := t.Type == "qmstop" || t.Type == "qmshutdown"
	wasQuick := !t.isActive() && t.EndTime-t.StartTime < killDelaySeconds
	if !isStop || wasQuick {
		return false, nil
	}
	lines, err := e.readTaskLog(ctx, node, t, listLimit)
	return slices.ContainsFunc(lines, func(line logLine) bool { return strings.Contains(line.Text, "SIGKILL") }), err
}

// command is a power command that Proxmox VE has accepted. The HTTP status of a command is 200 even
// if its task fails, so the task is read to explain a command without effect.
type command struct {
	goal fencing.PowerState
	// path is the API path of a task whose result is not known yet, or empty.
	path string
	// failure is the exit status of the last finished task if that task has failed.
	failure string
}

// refreshCommand reads the result of the command's task. The result is used only for messages, so an
// error is ignored.
func (e *endpoint) refreshCommand(ctx context.Context, c *command) {
	if c.path == "" {
		return
	}
	result, err := fetchData[struct {
		ExitStatus string `json:"exitstatus"`
	}](ctx, e, c.path+"/status")
	if err == nil && result.ExitStatus == "" {
		return // The task is still running.
	}
	c.path, c.failure = "", ""
	if !isSuccess(result.ExitStatus) {
		c.failure = result.ExitStatus
	}
}
