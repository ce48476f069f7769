//go:build vmclients

package proxmox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/quorate/quorate/fencing"
)

// errStatusTimeout means that the VM's node responds, but does not report the status in time. The
// node queries QEMU for the status, and waits about 8 s for a QEMU process that does not respond.
var errStatusTimeout = errors.New("the node did not report the VM's status in time. QEMU may not be responding")

// vmStatus is the live status of a VM, from the node that owns it.
type vmStatus struct {
	// Status is "running" if the node has a QEMU process for the VM, and otherwise "stopped".
	Status string `json:"status"`
	// QMPStatus is the run state that QEMU reports, such as "running", "paused" or "prelaunch".
	QMPStatus string `json:"qmpstatus"`
	Lock      string `json:"lock"`
	HA        struct {
		Managed json.Number `json:"managed"`
		State   string      `json:"state"`
	} `json:"ha"`
}

func (s vmStatus) isHAResource() bool { return s.HA.Managed == "1" }

func (e *endpoint) readStatus(ctx context.Context, guest resource) (vmStatus, error) {
	return fetchData[vmStatus](ctx, e, vmPath(guest.Node, guest.VMID)+"/status/current")
}

// observation is the power state of the VM, with the facts that led to it.
type observation struct {
	state fencing.PowerState
	// summary describes the state in a few words, for [fencing.Reading.Raw].
	summary string
	status  vmStatus
	// isSaved is true if a start would resume the saved memory of the VM.
	isSaved bool
	// wasKilled is true if the QEMU process may have survived its stop task.
	wasKilled bool
}

// classifyStatus returns the power state that one status shows. PowerOff still has to be verified.
func classifyStatus(status vmStatus, config vmConfig) observation {
	o := observation{state: fencing.PowerTransition, summary: status.Status, status: status}
	// The saved memory remains if an operator only removes the lock.
	o.isSaved = status.Lock == "suspended" || config.textOf("vmstate") != ""
	switch {
	case status.Status == "running":
		if o.summary = cmp.Or(status.QMPStatus, "running"); o.summary == "running" {
			o.state = fencing.PowerOn
		}
	case status.Status != "stopped":
		o.state, o.summary = fencing.PowerUnknown, fmt.Sprintf("status %q", status.Status)
	case o.isSaved:
		o.summary = "hibernated"
	case status.Lock != "":
		// The operation that has the lock, such as a backup in stop mode, may start the VM again.
	case status.HA.Managed == "0", status.isHAResource() && status.HA.State == "stopped":
		o.state = fencing.PowerOff
	default:
		// The HA manager restarts a VM that has stopped unexpectedly.
		o.summary += ", HA state " + cmp.Or(status.HA.State, "unknown")
	}
	if status.Lock != "" {
		o.summary += ", locked (" + status.Lock + ")"
	}
	return o
}

// observeVM reads the power state of the VM. After an error, the next call selects the endpoint and
// locates the VM again.
func (d *Device) observeVM(ctx context.Context) (o observation, err error) {
	defer func() {
		if err != nil {
			d.forgetEndpoint(err)
		}
	}()
	contactsNode := d.location == nil
	if err = d.ensureLocation(ctx); err != nil {
		return o, err
	}
	status, err := d.current.readStatus(ctx, d.location.resource)
	if contactsNode && errors.Is(err, context.DeadlineExceeded) && ctx.Err() == nil {
		return o, responseError{errStatusTimeout}
	}
	if err != nil {
		return o, err
	}
	if o = classifyStatus(status, d.location.config); o.state != fencing.PowerOff {
		return o, nil
	}
	return d.verifyStopped(ctx, status)
}

// observeBeforeStop is like observeVM, but does not require the status. A VM whose QEMU process
// does not respond must still be stopped, so the observation then contains only the lock.
func (d *Device) observeBeforeStop(ctx context.Context) (observation, error) {
	o, err := d.observeVM(ctx)
	if !errors.Is(err, errStatusTimeout) {
		return o, err
	}
	if err := d.ensureLocation(ctx); err != nil {
		d.forgetEndpoint(err)
		return observation{}, err
	}
	return observation{state: fencing.PowerUnknown, status: vmStatus{Lock: d.location.config.textOf("lock")}}, nil
}

// ensureLocation locates the VM unless its location is known.
func (d *Device) ensureLocation(ctx context.Context) (err error) {
	if d.location != nil {
		return nil
	}
	if err = d.ensureEndpoint(ctx); err != nil {
		return err
	}
	if d.location, err = d.locateVM(ctx); err != nil {
		return err
	}
	// Without this privilege, the task list silently omits the tasks of other users.
	return d.current.checkPrivilege(ctx, "Sys.Audit", nodePath(d.location.Node))
}

// verifyStopped decides whether a VM whose status shows that it is stopped is off.
//
// The order of the requests matters. A start appears first as a task, then as the requested state
// of an HA resource, and last in the status. Reading in the same order means that no start can pass
// unseen between two requests. The quorum and the owner are read after the status, to show that the
// status came from a node with a current view of the cluster.
func (d *Device) verifyStopped(ctx context.Context, first vmStatus) (observation, error) {
	guest := d.location.resource
	if o, err := d.current.inspectTasks(ctx, guest); err != nil || o.state != fencing.PowerOff {
		o.status = first
		return o, err
	}
	if first.isHAResource() {
		// The HA manager reports "stopped" for up to 10 s after a start was requested. It ignores a
		// stop request during that time.
		requested, err := fetchData[struct {
			State string `json:"state"`
		}](ctx, d.current, fmt.Sprintf("/cluster/ha/resources/vm:%d", guest.VMID))
		if err != nil || (requested.State != "stopped" && requested.State != "disabled") {
			const summary = "stopped, HA start requested"
			return observation{state: fencing.PowerTransition, summary: summary, status: first}, err
		}
	}
	status, err := d.current.readStatus(ctx, guest)
	if err != nil {
		return observation{}, err
	}
	if d.location, err = d.locateVM(ctx); err != nil {
		return observation{}, err
	}
	if d.location.Node != guest.Node || status.HA.Managed != first.HA.Managed {
		return observation{}, responseError{errors.New(
			"the VM's node or HA setting changed during the query. Try again")}
	}
	return classifyStatus(status, d.location.config), nil
}

// checkStoppable returns an error if a stop command would be useless or harmful.
func (o observation) checkStoppable(vmid int) error {
	switch {
	case o.isSaved && o.status.Status != "running":
		return hibernationError(vmid)
	case o.status.Lock != "":
		// The stop task would fail, and that would leave an HA resource in the state "error".
		return fmt.Errorf("VM %d cannot be fenced while it is locked (%s). Wait for the task that holds the lock, or "+
			"cancel that task. If no task is running, run `qm unlock %[1]d`", vmid, o.status.Lock)
	case o.wasKilled:
		// More stop tasks would push the evidence out of the node's task list.
		return fmt.Errorf("VM %d may still be writing to its disk. Proxmox VE previously sent SIGKILL to its "+
			"QEMU process and did not check that the process exited. Verify on the node that the process is gone, "+
			"and then run `witnessctl fence confirm-off`", vmid)
	case o.status.HA.State == "error":
		return fmt.Errorf("VM %d cannot be fenced because its HA resource is in the state `error`. "+
			"To clear the error and stop the VM, run `ha-manager set vm:%[1]d --state disabled`", vmid)
	}
	return nil
}

func hibernationError(vmid int) error {
	return fmt.Errorf("VM %d is hibernated. At its next start, it would resume from its saved memory instead of "+
		"booting. To discard the saved memory, run `qm unlock %[1]d` and `qm set %[1]d --delete vmstate`", vmid)
}
