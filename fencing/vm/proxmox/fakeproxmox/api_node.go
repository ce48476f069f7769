package fakeproxmox

import (
	"encoding/json"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
)

// vmPrivileges holds the privilege that each operation on a VM requires.
var vmPrivileges = map[string]string{
	"GET config":                       "VM.Audit",
	"GET status/current":               "VM.Audit",
	"GET agent/network-get-interfaces": "VM.GuestAgent.Audit",
	"POST status/stop":                 "VM.PowerMgmt",
	"POST status/start":                "VM.PowerMgmt",
}

// serveNode handles a request for a path below /nodes/NAME.
func (c *Cluster) serveNode(name string, r *http.Request, path string, body []byte) any {
	collection, rest, _ := strings.Cut(path, "/")
	id, rest, _ := strings.Cut(rest, "/")
	operation := r.Method + " " + rest
	switch {
	case path == "tasks":
		return c.listTasks(name, r.URL.Query())
	case collection == "tasks":
		return c.describeTask(name, id, rest)
	case collection != "qemu" || vmPrivileges[operation] == "":
		return rejectMethod(r)
	case !c.hasPrivilege(vmPrivileges[operation], "/vms/"+id):
		return denyAccess(vmPrivileges[operation], "/vms/"+id)
	}
	v := c.findVM(id)
	if v == nil || v.options.Container || v.viewFrom(name).owner != name {
		vmid, _ := strconv.Atoi(id)
		return failure{status: http.StatusInternalServerError, message: missingConfigMessage(name, vmid)}
	}
	switch operation {
	case "GET config":
		return v.describeConfig(name)
	case "GET status/current":
		return v.describeStatus(name)
	case "POST status/stop":
		return v.serveStop(name, body)
	case "POST status/start":
		if !c.hasQuorum(name) {
			return newFailure(http.StatusInternalServerError, "cluster not ready - no quorum?")
		}
		return v.requestStart(TokenID, c.now).upid
	}
	return v.describeInterfaces()
}

func (v *VM) describeConfig(name string) object {
	config := object{"name": v.options.Name, "smbios1": "uuid=" + v.options.UUID, "memory": "2048", "cores": 2}
	maps.Copy(config, v.options.Config)
	view := v.viewFrom(name)
	if view.lock != "" {
		config["lock"] = view.lock
	}
	if view.hasSaved {
		config["vmstate"] = "local-lvm:vm-state-suspend"
	}
	return config
}

func (v *VM) describeStatus(name string) object {
	status := object{
		"vmid": v.options.ID, "name": v.options.Name, "status": "stopped", "qmpstatus": "stopped",
		"ha": object{"managed": 0},
	}
	if v.statusOn(name) == "running" {
		status["status"], status["qmpstatus"] = "running", v.process.runState
	}
	view := v.viewFrom(name)
	if view.lock != "" {
		status["lock"] = view.lock
	}
	if view.haState != "" {
		status["ha"] = object{"managed": 1, "state": view.haState}
	}
	return status
}

func (v *VM) describeInterfaces() any {
	if !v.isInRunState("running") || len(v.options.AgentAddresses) == 0 {
		return newFailure(http.StatusInternalServerError, "QEMU guest agent is not running")
	}
	var addresses []object
	for _, address := range v.options.AgentAddresses {
		addresses = append(addresses, object{"ip-address": address, "prefix": 24})
	}
	return object{"result": []object{{"name": "eth0", "ip-addresses": addresses}}}
}

func (v *VM) serveStop(name string, body []byte) any {
	c := v.cluster
	var parameters map[string]int
	if len(body) > 0 && json.Unmarshal(body, &parameters) != nil {
		return newFailure(http.StatusBadRequest, "Parameter verification failed.")
	}
	timeout := defaultStopTimeout
	canOverrule := !c.options.Before82 && v.viewFrom(name).haState == ""
	for key, value := range parameters {
		if key == "timeout" {
			timeout = time.Duration(value) * time.Second
		} else if key != "overrule-shutdown" || !canOverrule {
			return newFailure(http.StatusBadRequest, "Parameter verification failed.")
		}
	}
	// Ending the task of another user requires Sys.Modify.
	holder := v.lockFileHolder
	overrules := parameters["overrule-shutdown"] == 1 && c.hasPrivilege("Sys.Modify", "/nodes/"+name)
	if overrules && holder != nil && holder.kind == "qmshutdown" {
		holder.finishWith("received interrupt")
	}
	return v.requestStop(name, TokenID, timeout).upid
}

// isTaskVisible reports whether the token may see the task.
func (c *Cluster) isTaskVisible(t *task) bool {
	return t.user == TokenID || c.hasPrivilege("Sys.Audit", "/nodes/"+t.node)
}

// listTasks returns the newest tasks first. By default, it returns 50 finished tasks.
func (c *Cluster) listTasks(name string, query url.Values) []object {
	limit, err := strconv.Atoi(query.Get("limit"))
	if err != nil {
		limit = 50
	}
	entries := []object{}
	for _, t := range slices.Backward(c.tasks) {
		hasID := !query.Has("vmid") || (t.hasID && query.Get("vmid") == strconv.Itoa(t.vm.options.ID))
		hasSource := query.Get("source") == "all" || t.isActive() == (query.Get("source") == "active")
		hasType := !query.Has("typefilter") || query.Get("typefilter") == t.kind
		matchesQuery := hasID && hasSource && hasType
		isSelected := t.node == name && matchesQuery
		if !isSelected || !c.isTaskVisible(t) || len(entries) == limit {
			continue
		}
		entry := object{"upid": t.upid, "type": t.kind, "starttime": t.startedAt.Unix(), "status": "RUNNING"}
		if !t.isActive() {
			entry["status"], entry["endtime"] = t.exitStatus, t.endedAt.Unix()
		}
		entries = append(entries, entry)
	}
	return entries
}

func (c *Cluster) describeTask(name, upid, part string) any {
	i := slices.IndexFunc(c.tasks, func(t *task) bool { return t.upid == upid && t.node == name })
	if i < 0 {
		return newFailure(http.StatusBadRequest, "Parameter verification failed.")
	}
	t := c.tasks[i]
	switch {
	case !c.isTaskVisible(t):
		return denyAccess("Sys.Audit", "/nodes/"+name)
	case part == "log" && len(t.log) == 0:
		return []object{{"n": 1, "t": "no content"}}
	case part == "log":
		var lines []object
		for n, text := range t.log {
			lines = append(lines, object{"n": n + 1, "t": text})
		}
		return lines
	case t.isActive():
		return object{"upid": upid, "status": "running"}
	}
	return object{"upid": upid, "status": "stopped", "exitstatus": t.exitStatus}
}
