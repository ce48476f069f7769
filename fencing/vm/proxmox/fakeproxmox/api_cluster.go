package fakeproxmox

import (
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
)

// serveCluster handles the requests that a node answers from its own view of the cluster.
func (c *Cluster) serveCluster(name string, r *http.Request, path string) any {
	isPublic := path == "/cluster/resources" || path == "/access/permissions"
	if !isPublic && !c.hasPrivilege("Sys.Audit", "/") {
		return denyAccess("Sys.Audit", "/")
	}
	switch r.Method + " " + path {
	case "GET /cluster/resources":
		return c.listResources(name)
	case "GET /access/permissions":
		return c.listPermissions(r.URL.Query().Get("path"))
	case "GET /cluster/status":
		return c.listMembers(name)
	case "GET /cluster/config/nodes":
		nodes := []object{}
		for _, member := range c.options.Nodes {
			if c.options.Name != "" {
				nodes = append(nodes, object{"node": member, "name": member, "quorum_votes": "1"})
			}
		}
		return nodes
	case "GET /cluster/backup":
		return append([]object{}, c.options.BackupJobs...)
	case "GET /cluster/backup-info/not-backed-up":
		guests := []object{}
		for _, v := range c.vms {
			if !slices.ContainsFunc(c.options.BackupJobs, v.isSelectedBy) {
				guests = append(guests, object{"vmid": v.options.ID, "type": "qemu", "name": v.options.Name})
			}
		}
		return guests
	}
	if id, found := strings.CutPrefix(path, "/cluster/ha/resources/vm:"); found && r.Method == http.MethodGet {
		if v := c.findVM(id); v != nil && v.viewFrom(name).haState != "" {
			return object{"sid": "vm:" + id, "type": "vm", "state": v.viewFrom(name).haRequested}
		}
		return newFailure(http.StatusInternalServerError, "no such resource 'vm:%s'", id)
	}
	return rejectMethod(r)
}

func denyAccess(privilege, path string) failure {
	return newFailure(http.StatusForbidden, "Permission check failed (%s, %s)", path, privilege)
}

func rejectMethod(r *http.Request) failure {
	return newFailure(http.StatusNotImplemented, "Method '%s %s' not implemented", r.Method, r.URL.Path)
}

// toNumber encodes a Boolean as the API does.
func toNumber(value bool) int {
	if value {
		return 1
	}
	return 0
}

func (c *Cluster) findVM(id string) *VM {
	for _, v := range c.vms {
		if strconv.Itoa(v.options.ID) == id {
			return v
		}
	}
	return nil
}

func (v *VM) aclPath() string { return "/vms/" + strconv.Itoa(v.options.ID) }

// isSelectedBy reports whether a backup job selects the VM, even if the job is disabled.
func (v *VM) isSelectedBy(job object) bool {
	isListed := func(key string) bool {
		return slices.Contains(strings.Split(fmt.Sprint(job[key]), ","), strconv.Itoa(v.options.ID))
	}
	isInAll := job["all"] == 1 && !isListed("exclude")
	return job["pool"] == v.options.Pool || isListed("vmid") || isInAll
}

func (c *Cluster) listResources(name string) []object {
	resources := []object{}
	for _, v := range c.vms {
		if !c.hasPrivilege("VM.Audit", v.aclPath()) {
			continue
		}
		entry := object{
			"type": "qemu", "vmid": v.options.ID, "name": v.options.Name,
			"node": v.viewFrom(name).owner, "status": v.statistic,
		}
		if state := v.viewFrom(name).haState; state != "" {
			entry["hastate"] = state
		}
		if v.options.Container {
			entry["type"] = "lxc"
		}
		if pool := v.options.Pool; pool != "" && c.hasPrivilege("Pool.Audit", "/pool/"+pool) {
			entry["pool"] = pool
		}
		resources = append(resources, entry)
	}
	return resources
}

func (c *Cluster) listPermissions(path string) object {
	granted := object{}
	for _, grant := range c.options.Privileges {
		if privilege, prefix, _ := strings.Cut(grant, " "); c.hasPrivilege(privilege, path) {
			granted[privilege] = toNumber(prefix != path) // The value tells whether the privilege propagates.
		}
	}
	return object{path: granted}
}

// listMembers returns the membership as a node sees it. Nodes notice a loss only after a delay.
func (c *Cluster) listMembers(name string) []object {
	if c.options.Name == "" || c.nodes[name].condition == NoCorosync {
		return []object{{"type": "node", "id": "node/" + name, "name": name, "local": 1, "nodeid": 0, "online": 1}}
	}
	var entries []object
	onlineCount := 0
	for _, member := range c.options.Nodes {
		isSeparated := c.isLostFor(name, membershipDelay) || c.isLostFor(member, membershipDelay)
		online := toNumber(member == name || !isSeparated)
		onlineCount += online
		entries = append(entries, object{
			"type": "node", "id": "node/" + member, "name": member, "local": toNumber(member == name), "online": online,
		})
	}
	return append(entries, object{
		"type": "cluster", "id": "cluster", "name": c.options.Name, "nodes": len(c.nodes),
		"quorate": toNumber(2*onlineCount > len(c.nodes)),
	})
}
