//go:build vmclients

package proxmox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// Check implements [fencing.Device]. It sends only GET requests.
func (d *Device) Check(ctx context.Context) (fencing.Readiness, error) {
	d.current, d.location = nil, nil
	probes := d.probeEndpoints(ctx, func(*endpoint) {})
	o, skipped, err := d.observeThroughAnyNode(ctx, probes)
	if err != nil {
		ready, _ := fencing.NewReadiness(d.newReading(observation{state: fencing.PowerUnknown}), err)
		checkEndpoints(&ready, probes, err)
		// Only its owner can run a VM. The HA manager would give the VM to another node.
		if offline, ok := errors.AsType[offlineNodeError](err); ok && offline.guest.HAState == "" {
			ready.UnreachableHypervisor = offline.guest.Node
		}
		return ready, err
	}
	vmid, config := d.config.VMID, d.location.config
	ready := fencing.Readiness{Reading: d.newReading(o)}
	if o.status.Status == "running" {
		ready.Placement.Hypervisor = d.location.Node
	}
	checkEndpoints(&ready, probes, nil)
	for _, probe := range skipped {
		warnOfUnusableNode(&ready, probe)
	}
	ready.AddError(d.current.checkPrivilege(ctx, "VM.PowerMgmt", fmt.Sprintf("/vms/%d", vmid)))
	ready.AddError(o.checkStoppable(vmid))
	// While HA is disarmed, the status reports no HA resource, but the list of guests still does.
	if haState := d.location.HAState; o.status.isHAResource() || (haState != "" && haState != "ignored") {
		ready.AddWarning("VM %d is an HA resource. If its node fails, Proxmox VE restarts the VM on another node, "+
			"which could bring back an old primary. Fencing an HA resource can also take 30 s. To remove the VM from "+
			"HA, run `ha-manager remove vm:%[1]d`", vmid)
	}
	if config.textOf("onboot") == "1" {
		ready.AddWarning("VM %d starts whenever its node boots, even if it was fenced. "+
			"Make sure that its database does not start as a primary at boot, or run `qm set %[1]d --onboot 0`", vmid)
	}
	if script := config.textOf("hookscript"); script != "" {
		ready.AddWarning("VM %d has a hook script, which can delay fencing. Make sure that the script %s returns "+
			"quickly and never starts the VM", vmid, script)
	}
	if err := d.checkBackupJobs(ctx, &ready); err != nil {
		ready.AddWarning("Quorate cannot read the list of backup jobs. A VM cannot be fenced during its backup, so "+
			"check in Proxmox VE whether a job includes VM %d.\n%v",
			vmid, err)
	}
	return ready, nil
}

// observeThroughAnyNode observes the VM through the first node with quorum that can reach the node
// of the VM, as a power-off would. skipped lists the nodes that have failed before the last one.
func (d *Device) observeThroughAnyNode(
	ctx context.Context, probes []probeResult,
) (o observation, skipped []probeResult, err error) {
	isUntried := func(r probeResult) bool { return r.err == nil && !r.endpoint.hasFailed }
	for {
		if err = d.selectEndpoint(probes); err != nil {
			return o, skipped, err
		}
		tried := d.current
		o, err = d.observeVM(ctx)
		isFinal := err == nil || errors.Is(err, fencing.ErrPermanent) || ctx.Err() != nil
		if isFinal || !tried.hasFailed || !slices.ContainsFunc(probes, isUntried) {
			return o, skipped, err
		}
		skipped = append(skipped, probeResult{endpoint: tried, err: err})
	}
}

func warnOfUnusableNode(ready *fencing.Readiness, probe probeResult) {
	ready.AddWarning("The node at %s cannot be used for fencing.\n%s", probe.endpoint.host, describeError(probe.err))
}

// checkEndpoints adds the problems of the configured nodes, except for an error that was reported.
func checkEndpoints(ready *fencing.Readiness, probes []probeResult, reported error) {
	var first *probeResult
	for _, probe := range probes {
		switch {
		case probe.err != nil && errors.Is(reported, probe.err):
		case probe.err != nil:
			warnOfUnusableNode(ready, probe)
		case first == nil:
			first = &probe
		case probe.membership.cluster != first.membership.cluster:
			ready.AddError(fmt.Errorf("the nodes %s and %s belong to different Proxmox VE clusters. The wrong VM "+
				"could be fenced. In `url`, keep only the nodes of the cluster that runs this "+
				"VM", first.endpoint.host, probe.endpoint.host))
		}
	}
	if len(probes) == 1 && first != nil && len(first.membership.online) > 1 {
		ready.AddWarning("`url` lists only one node, %s. Fencing would fail if that node went down. Add the other "+
			"nodes of the Proxmox VE cluster to `url`", first.endpoint.host)
	}
}

// backupJob is a scheduled backup. It selects its guests by Pool, by VMIDs or by All, in this order.
type backupJob struct {
	ID       string      `json:"id"`
	Schedule string      `json:"schedule"`
	Enabled  json.Number `json:"enabled"`
	Node     string      `json:"node"`
	Pool     string      `json:"pool"`
	VMIDs    string      `json:"vmid"`
	All      json.Number `json:"all"`
	Exclude  string      `json:"exclude"`
}

// mayInclude reports whether the job backs the guest up. It also returns true if the job backs up
// a pool and the guest's pool is unknown.
func (j backupJob) mayInclude(guest resource) bool {
	isListed := func(list string) bool {
		isSeparator := func(r rune) bool { return strings.ContainsRune(",; ", r) }
		return slices.Contains(strings.FieldsFunc(list, isSeparator), strconv.Itoa(guest.VMID))
	}
	switch {
	case j.Enabled == "0", j.Node != "" && j.Node != guest.Node:
		return false
	case j.Pool != "":
		return guest.Pool == "" || guest.Pool == j.Pool
	case j.VMIDs != "":
		return isListed(j.VMIDs)
	}
	return j.All == "1" && !isListed(j.Exclude)
}

// checkBackupJobs adds a warning for each scheduled backup that may lock the VM.
func (d *Device) checkBackupJobs(ctx context.Context, ready *fencing.Readiness) error {
	guest := d.location.resource
	jobs, err := fetchData[[]backupJob](ctx, d.current, "/cluster/backup")
	if err != nil {
		return err
	}
	jobs = slices.DeleteFunc(jobs, func(job backupJob) bool { return !job.mayInclude(guest) })
	isUncertain := func(job backupJob) bool { return job.Pool != "" && guest.Pool == "" }
	if slices.ContainsFunc(jobs, isUncertain) {
		omitted, err := fetchData[[]resource](ctx, d.current, "/cluster/backup-info/not-backed-up")
		if err != nil || slices.ContainsFunc(omitted, func(r resource) bool { return r.VMID == guest.VMID }) {
			return err
		}
	}
	for _, job := range jobs {
		verdict, locked := "cannot be fenced", "the VM"
		if isUncertain(job) {
			verdict = "may be impossible to fence"
			locked = fmt.Sprintf("every VM in the pool %q. Quorate cannot see whether this VM is in the pool", job.Pool)
		}
		ready.AddWarning("VM %d %s during scheduled backups. The backup job %s (schedule %q) locks %s. Exclude the "+
			"VM from the job, and use database backups instead",
			guest.VMID, verdict, job.ID, job.Schedule, locked)
	}
	return nil
}
