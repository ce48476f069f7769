package redfish

import (
	"errors"
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

// These constants limit the search for a system.
const (
	maxPages   = 8
	maxSystems = 64
	// perSystemTimeout is the time that each of several systems has to respond. It is short, so
	// that one unresponsive system cannot prevent the others from being fenced.
	perSystemTimeout = 1250 * time.Millisecond
)

// listedSystem is one member of the BMC's Systems collection. If the member could not be read, err
// holds the reason.
type listedSystem struct {
	path string
	sys  system
	err  error
}

// findSystem returns the path of the system to fence: the configured path, the BMC's only system,
// or the system that chooseSystem selects among several.
func (d *Device) findSystem() (string, error) {
	if d.config.System != "" {
		return d.config.System, nil
	}
	members, err := d.listSystems()
	if err != nil {
		return "", err
	}
	switch len(members) {
	case 0:
		return "", fmt.Errorf("%w: the BMC's list of systems is empty, which can happen after a BMC restart",
			errUnexpectedResponse)
	case 1: // There is no choice to make. Every reading still verifies the system's identity.
		return members[0], nil
	}
	all, err := d.readSystems(members)
	if err != nil {
		return "", err
	}
	return d.chooseSystem(all)
}

// readSystems reads the systems at the given paths. It records the error of an unreadable system,
// such as a restarting blade or a GPU board without power, and continues. It stops early, with the
// systems read so far, only if the call is canceled, the login is rejected, or the server is not
// trusted.
func (d *Device) readSystems(members []string) ([]listedSystem, error) {
	defer func(limit time.Duration) { d.transport.timeout = limit }(d.transport.timeout)
	d.transport.timeout = min(d.transport.timeout, perSystemTimeout)
	all := make([]listedSystem, len(members))
	for i, member := range members {
		listed := listedSystem{path: member}
		r, err := d.get(member)
		if err == nil {
			err = d.statusError("reading "+member, r)
		}
		if d.transport.callCtx.Err() != nil || r.status == http.StatusUnauthorized || isTrustError(err) {
			return all[:i], err
		}
		if err == nil {
			listed.sys, err = parseSystem(r.body)
		}
		listed.err = err
		all[i] = listed
	}
	return all, nil
}

// chooseSystem returns the path of the one system that the settings select, or an error if the
// choice is not certain. Guessing could power off the wrong machine.
//
// If the identity is pinned (a UUID, serial number or host name is configured), a single match is
// enough, even if other systems are unreadable. Otherwise there must be exactly one host that can
// be fenced, and every system that might be a host must be readable.
func (d *Device) chooseSystem(all []listedSystem) (string, error) {
	fits := func(n listedSystem) bool { return n.err == nil && d.matchesPins(n.sys) }
	if !d.isPinned() {
		fits = d.isFenceableHost
	}
	found := filterSystems(all, fits)
	if len(found) > 1 {
		// A virtual machine or a network card can have the UUID of its host. Prefer the host.
		isPhysicalHost := func(n listedSystem) bool { return d.isFenceableHost(n) && !n.sys.isVirtual() }
		if hosts := filterSystems(found, isPhysicalHost); len(hosts) == 1 {
			found = hosts
		}
	}
	unreadable := filterSystems(all, func(n listedSystem) bool { return n.err != nil && !isGPUBoard(n.path) })
	switch {
	case len(found) == 1 && (d.isPinned() || len(unreadable) == 0):
		return found[0].path, nil
	case len(found) <= 1 && len(unreadable) > 0:
		// The path comes first because the evidence keeps only the start of this text.
		return "", fmt.Errorf("%w: %s cannot be read. Quorate therefore cannot tell which of the BMC's %d systems to "+
			"fence. %s. Cause: %w",
			errUnexpectedResponse, unreadable[0].path, len(all), d.selectionHint(), unreadable[0].err)
	case d.isPinned() && len(found) == 0:
		settings := strings.Join(d.pinnedSettings(), " and ")
		return "", fmt.Errorf("%w: none of the BMC's %d systems has the configured %s. Available systems: %s",
			fencing.ErrPermanent, len(all), settings, describeSystems(all))
	case len(found) == 0:
		return "", fmt.Errorf("%w: none of the BMC's %d systems supports power control: %s",
			fencing.ErrPermanent, len(all), describeSystems(all))
	default:
		return "", fmt.Errorf("%w: the device settings match %d systems of the BMC, but must match exactly one. %s. "+
			"Matching systems: %s",
			fencing.ErrPermanent, len(found), d.selectionHint(), describeSystems(found))
	}
}

// selectionHint tells the operator which settings can resolve an ambiguous choice of system.
func (d *Device) selectionHint() string {
	if d.isPinned() {
		return "Select one with the setting `system`"
	}
	return "Select one with the setting `system`, `uuid`, `serial` or `hostname`"
}

// isFenceableHost reports whether a system may be selected although the settings do not name it.
// The system must be readable, must not be a GPU board or a network card, and must have a reset
// action (sys.target), unless a chassis is configured to provide one.
func (d *Device) isFenceableHost(n listedSystem) bool {
	if n.err != nil || isGPUBoard(n.path) || n.sys.isNetworkCard() {
		return false
	}
	return n.sys.target != "" || d.config.Chassis != ""
}

// isGPUBoard reports whether uri is the path of NVIDIA's GPU board. The board is listed as a
// system, but cannot be switched, and responds with 503 while its machine is off.
func isGPUBoard(uri string) bool { return strings.HasPrefix(path.Base(uri), "HGX_Baseboard") }

// filterSystems returns a new slice with the systems for which keep returns true.
func filterSystems(all []listedSystem, keep func(listedSystem) bool) []listedSystem {
	return slices.DeleteFunc(slices.Clone(all), func(n listedSystem) bool { return !keep(n) })
}

// describeSystems formats the first few systems as a list for an error message.
func describeSystems(all []listedSystem) string {
	const maxListed = 8
	var texts []string
	for _, n := range all[:min(len(all), maxListed)] {
		text := describeSystem(n.path, n.sys)
		if n.err != nil {
			text += " (cannot be read)"
		}
		texts = append(texts, text)
	}
	if len(all) > maxListed {
		texts = append(texts, fmt.Sprintf("and %d more", len(all)-maxListed))
	}
	return strings.Join(texts, ", ")
}

// readAllSystems returns all systems of the BMC that can be read in time, including the one to
// fence. It returns nil if the BMC has only one system, or if the systems cannot be listed. The
// readiness check uses the list to warn if the configured identifiers also match another system.
func (d *Device) readAllSystems() []listedSystem {
	members, err := d.listSystems()
	if err != nil || len(members) < 2 {
		return nil
	}
	all, _ := d.readSystems(members)
	return filterSystems(all, func(n listedSystem) bool { return n.err == nil })
}

// checkNotAmbiguousVM returns a permanent error if the selected system is a virtual machine whose
// host also has the configured UUID. The operator may equally have meant the host, which keeps
// running if only the virtual machine is powered off. The check passes if the host cannot be read.
func (d *Device) checkNotAmbiguousVM() error {
	if d.config.UUID == "" || d.lastSystem.hostedBy == "" {
		return nil
	}
	path, err := localPath(d.origin, d.lastSystem.hostedBy)
	if err != nil {
		return nil // The host is not managed by this BMC.
	}
	host, err := d.fetchObject(path)
	if err != nil || !strings.EqualFold(host.getTrimmedString("UUID"), d.config.UUID) {
		return nil
	}
	return fmt.Errorf("%w: the setting `uuid` matches both a virtual machine and its physical host. Remove `uuid`, "+
		"and set `system` to the one that Quorate should power off. The virtual machine is %s, and its physical host "+
		"is %s",
		fencing.ErrPermanent, d.systemPath, path)
}

// systemNotFoundError returns the permanent error for a system path that the BMC does not have. The
// error lists the available systems if they can be read.
func (d *Device) systemNotFoundError() error {
	err := fmt.Errorf("%w: the BMC has no system %s. Correct the setting `system`", fencing.ErrPermanent, d.systemPath)
	members, listErr := d.listSystems()
	if listErr != nil || len(members) == 0 {
		return err
	}
	all, _ := d.readSystems(members)
	return fmt.Errorf("%w. Available systems: %s", err, describeSystems(all))
}

// listSystems returns the paths of the BMC's systems, by following the links from the service root.
func (d *Device) listSystems() ([]string, error) {
	root, err := d.fetchObject("/redfish/v1/")
	if err != nil {
		return nil, err
	}
	next := root.getObject("Systems").getString("@odata.id")
	if next == "" {
		return nil, fmt.Errorf("%w: the BMC lists no servers (it has no Redfish Systems collection). "+
			"Check that `url` points to a server's BMC", fencing.ErrPermanent)
	}
	members, err := d.listCollection(next, "systems",
		". Set `system` to the path of the server, such as /redfish/v1/Systems/1")
	return members, err
}

// listCollection returns the paths of the members of a Redfish collection. It starts at the link
// next, and follows the links to further pages. The noun names the members in error messages, and
// advice is appended to the error for a collection that is too large.
func (d *Device) listCollection(next, noun, advice string) ([]string, error) {
	var members []string
	for page := 0; next != ""; page++ {
		if page == maxPages || len(members) > maxSystems {
			return nil, fmt.Errorf("%w: the Redfish service lists more %s than Quorate can search%s",
				fencing.ErrPermanent, noun, advice)
		}
		pagePath, err := localPath(d.origin, next)
		if err != nil {
			return nil, unusableLinkError("its list of "+noun, err)
		}
		r, err := d.get(pagePath)
		if err != nil {
			return nil, err
		}
		if err := d.statusError("listing "+noun, r); err != nil {
			return nil, err
		}
		var links []string
		if links, next, err = parseMembers(r.body); err != nil {
			return nil, fmt.Errorf("%w when listing %s: %w", errUnexpectedResponse, noun, err)
		}
		for _, link := range links {
			member, err := localPath(d.origin, link)
			if err != nil {
				return nil, unusableLinkError("one of its "+noun, err)
			}
			members = append(members, member)
		}
	}
	return members, nil
}

// fetchObject reads the resource at path, and parses it as a JSON object. Every status other than
// 200 is an error.
func (d *Device) fetchObject(path string) (jsonObject, error) {
	o, _, err := d.fetchDatedObject(path)
	return o, err
}

// fetchDatedObject is like fetchObject, but also returns the Date header in RFC 3339 format.
func (d *Device) fetchDatedObject(path string) (o jsonObject, date string, err error) {
	r, err := d.get(path)
	if err != nil {
		return nil, "", err
	}
	if err := d.statusError("reading "+path, r); r.status == http.StatusForbidden {
		return nil, "", forbiddenError{err}
	} else if err != nil {
		return nil, "", err
	}
	if r.status != http.StatusOK {
		return nil, "", fmt.Errorf("%w (HTTP %d) when reading %s", errUnexpectedResponse, r.status, path)
	}
	if o, err = parseObject(r.body); err != nil {
		return nil, "", fmt.Errorf("%w when reading %s: %w", errUnexpectedResponse, path, err)
	}
	return o, r.date, nil
}

// forbiddenError marks the error for a resource that the BMC refused with HTTP 403.
type forbiddenError struct{ error }

func (e forbiddenError) Unwrap() error { return e.error }

func isForbidden(err error) bool { return errors.As(err, new(forbiddenError)) }
