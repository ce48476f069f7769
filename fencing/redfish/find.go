package redfish

import (
	"fmt"
	"net/http"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/fencing"
)

// Limits on the search for a system.
const (
	maxPages   = 8
	maxSystems = 64
	// glance is what one of several systems gets to answer: one that is silent must not keep the others from being fenced.
	glance = 1250 * time.Millisecond
)

// neighbour is one of the BMC's systems, or the reason why it cannot be read.
type neighbour struct {
	path string
	sys  system
	err  error
}

// find returns the path of the configured system.
func (d *Device) find() (string, error) {
	if d.config.System != "" {
		return d.config.System, nil
	}
	members, err := d.members()
	if err != nil {
		return "", err
	}
	switch len(members) {
	case 0:
		return "", fmt.Errorf("%w: the BMC's list of systems is empty, which can happen after a BMC restart", errOdd)
	case 1: // nothing to choose from: what it says is compared by every reading
		return members[0], nil
	}
	all, err := d.look(members)
	if err != nil {
		return "", err
	}
	return d.choose(all)
}

// look reads systems, and goes on past those that cannot be read: a restarting blade, a GPU board without power.
func (d *Device) look(members []string) ([]neighbour, error) {
	defer func(limit time.Duration) { d.wire.limit = limit }(d.wire.limit)
	d.wire.limit = min(d.wire.limit, glance)
	all := make([]neighbour, len(members))
	for i, member := range members {
		n := neighbour{path: member}
		r, err := d.get(member)
		if err == nil {
			err = d.failure("reading "+member, r)
		}
		if d.wire.call.Err() != nil || r.status == http.StatusUnauthorized || distrusted(err) {
			return all[:i], err
		}
		if err == nil {
			n.sys, err = parseSystem(r.body)
		}
		n.err = err
		all[i] = n
	}
	return all, nil
}

// choose takes the one system that the settings mean. With a pin, one that matches is enough, whatever is unreadable beside
// it; without one, all that could be meant have to be known.
func (d *Device) choose(all []neighbour) (string, error) {
	fits := func(n neighbour) bool { return n.err == nil && d.matches(n.sys) }
	if !d.pinned() {
		fits = d.eligible
	}
	found := filter(all, fits)
	if len(found) > 1 { // a virtual machine, or a card, that has the UUID of its host
		if hosts := filter(found, func(n neighbour) bool { return d.eligible(n) && !n.sys.virtual() }); len(hosts) == 1 {
			found = hosts
		}
	}
	silent := filter(all, func(n neighbour) bool { return n.err != nil && !board(n.path) })
	switch {
	case len(found) == 1 && (d.pinned() || len(silent) == 0):
		return found[0].path, nil
	case len(found) <= 1 && len(silent) > 0:
		// The path comes first because the evidence keeps only the start of this text.
		return "", fmt.Errorf("%w: %s cannot be read. Quorate therefore cannot tell which of the BMC's %d systems to fence. %s. Cause: %w",
			errOdd, silent[0].path, len(all), d.hint(), silent[0].err)
	case d.pinned() && len(found) == 0:
		return "", fmt.Errorf("%w: none of the BMC's %d systems has the configured %s. Available systems: %s", fencing.ErrPermanent, len(all), strings.Join(d.pins(), " and "), list(all))
	case len(found) == 0:
		return "", fmt.Errorf("%w: none of the BMC's %d systems supports power control: %s", fencing.ErrPermanent, len(all), list(all))
	default:
		return "", fmt.Errorf("%w: the device settings match %d systems of the BMC, but must match exactly one. %s. Matching systems: %s",
			fencing.ErrPermanent, len(found), d.hint(), list(found))
	}
}

func (d *Device) hint() string {
	if d.pinned() {
		return "Select one with the setting `system`"
	}
	return "Select one with the setting `system`, `uuid`, `serial` or `hostname`"
}

// eligible reports whether a system is a machine that somebody can mean without saying so. An unreadable one may be.
func (d *Device) eligible(n neighbour) bool {
	return n.err == nil && !board(n.path) && !n.sys.card() && (n.sys.target != "" || d.config.Chassis != "")
}

// board reports whether a path is that of NVIDIA's GPU board, which is listed as a system, cannot be switched, and answers
// 503 while its machine is off.
func board(uri string) bool { return strings.HasPrefix(path.Base(uri), "HGX_Baseboard") }

func filter(all []neighbour, keep func(neighbour) bool) []neighbour {
	return slices.DeleteFunc(slices.Clone(all), func(n neighbour) bool { return !keep(n) })
}

func list(all []neighbour) string {
	const most = 8
	var texts []string
	for _, n := range all[:min(len(all), most)] {
		text := describe(n.path, n.sys)
		if n.err != nil {
			text += " (cannot be read)"
		}
		texts = append(texts, text)
	}
	if len(all) > most {
		texts = append(texts, fmt.Sprintf("and %d more", len(all)-most))
	}
	return strings.Join(texts, ", ")
}

// others are all systems of the BMC, as far as they can be read in time; none if it has only one.
func (d *Device) others() []neighbour {
	members, err := d.members()
	if err != nil || len(members) < 2 {
		return nil
	}
	all, _ := d.look(members)
	return filter(all, func(n neighbour) bool { return n.err == nil })
}

// guest refuses a virtual machine that has the UUID of the one that it runs on, which is as likely to be meant.
func (d *Device) guest() error {
	if d.config.UUID == "" || d.last.hostedBy == "" {
		return nil
	}
	path, err := localPath(d.origin, d.last.hostedBy)
	if err != nil {
		return nil // it runs elsewhere
	}
	host, err := d.fetch(path)
	if err != nil || !strings.EqualFold(host.word("UUID"), d.config.UUID) {
		return nil
	}
	return fmt.Errorf("%w: the system to fence is ambiguous. %s is a virtual machine on %s, and both have uuid %s. "+
		"To fence the host, set `system` to %s. To fence the VM, remove `uuid`",
		fencing.ErrPermanent, d.uri, path, d.config.UUID, path)
}

// absent is the error for a system that the BMC does not have.
func (d *Device) absent() error {
	err := fmt.Errorf("%w: the BMC has no system %s. Correct the setting `system`", fencing.ErrPermanent, d.uri)
	members, listErr := d.members()
	if listErr != nil || len(members) == 0 {
		return err
	}
	all, _ := d.look(members)
	return fmt.Errorf("%w. Available systems: %s", err, list(all))
}

// members lists the systems, following the links from the service root.
func (d *Device) members() ([]string, error) {
	root, err := d.fetch("/redfish/v1/")
	if err != nil {
		return nil, err
	}
	next := root.object("Systems").text("@odata.id")
	if next == "" {
		return nil, fmt.Errorf("%w: the Redfish service root of the BMC has no Systems collection. Check that `url` points to a server's BMC", fencing.ErrPermanent)
	}
	members, err := d.collection(next, "systems", ". Select one with the setting `system`")
	return members, err
}

// collection lists the members of a collection, page by page. Where there are too many, the error says what to do instead.
func (d *Device) collection(next, what, instead string) ([]string, error) {
	var members []string
	for page := 0; next != ""; page++ {
		if page == maxPages || len(members) > maxSystems {
			return nil, fmt.Errorf("%w: there are too many %s to search%s", fencing.ErrPermanent, what, instead)
		}
		list, err := localPath(d.origin, next)
		if err != nil {
			return nil, fmt.Errorf("%w: invalid link to the list of %s: %w", fencing.ErrPermanent, what, err)
		}
		r, err := d.get(list)
		if err != nil {
			return nil, err
		}
		if err := d.failure("listing "+what, r); err != nil {
			return nil, err
		}
		var links []string
		if links, next, err = parseMembers(r.body); err != nil {
			return nil, fmt.Errorf("%w: cannot parse the list of %s: %w", errOdd, what, err)
		}
		for _, link := range links {
			member, err := localPath(d.origin, link)
			if err != nil {
				return nil, fmt.Errorf("%w: invalid link in the list of %s: %w", fencing.ErrPermanent, what, err)
			}
			members = append(members, member)
		}
	}
	return members, nil
}

func (d *Device) fetch(path string) (object, error) {
	r, err := d.get(path)
	if err != nil {
		return nil, err
	}
	if r.status != http.StatusOK {
		return nil, d.failure("reading "+path, r)
	}
	o, err := parseObject(r.body)
	if err != nil {
		return nil, fmt.Errorf("%w when reading %s: %w", errOdd, path, err)
	}
	return o, nil
}
