package redfish

import (
	"fmt"
	"path"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// find looks the outlets up, following the links from the service root, and makes sure that the PDU is the right one.
func (d *OutletDevice) find() error {
	if d.pdu == "" {
		if err := d.findPDU(); err != nil {
			return err
		}
	}
	if d.config.Group != "" {
		return d.findGroup()
	}
	var found []*socket
	var members []string
	for _, name := range d.config.outlets {
		uri := name
		if !strings.HasPrefix(name, "/") {
			if members == nil {
				var err error
				if members, err = d.collection(d.pdu, "Outlets"); err != nil {
					return err
				}
			}
			var err error
			if uri, err = pick("outlet", name, members); err != nil {
				return err
			}
		}
		found = append(found, &socket{name: path.Base(uri), uri: uri, kind: "Outlet"})
	}
	d.outlets = found
	return nil
}

func (d *OutletDevice) findGroup() error {
	uri := d.config.Group
	if !strings.HasPrefix(uri, "/") {
		groups, err := d.collection(d.pdu, "OutletGroups")
		if err != nil {
			return err
		}
		if uri, err = pick("outlet group", uri, groups); err != nil {
			return err
		}
	}
	group := &socket{name: "group " + path.Base(uri), uri: uri, kind: "OutletGroup"}
	part, err := d.readSocket(group)
	if err != nil {
		return err
	}
	if !group.seen {
		return fmt.Errorf("%w: cannot read the outlet group (%s)", errOdd, part.Raw)
	}
	// Its own word is not taken for the whole: every outlet in it is read too.
	if n := len(group.last.members); n >= fencing.MaxParts {
		return fmt.Errorf("%w: outlet group %s has too many outlets for one host (%d). List the host's outlets in the setting `outlets`",
			fencing.ErrPermanent, uri, n)
	}
	var members []*socket
	for _, link := range group.last.members {
		member, err := localPath(d.link.origin, link)
		if err != nil {
			return fmt.Errorf("%w: invalid outlet link in group %s: %w", fencing.ErrPermanent, uri, err)
		}
		members = append(members, &socket{name: path.Base(member), uri: member, kind: "Outlet"})
	}
	d.outlets, d.group = members, group
	return nil
}

// findPDU finds the PDU if the settings name it, or if outlets have to be looked up in it.
func (d *OutletDevice) findPDU() error {
	if d.config.PDU == "" && d.config.Serial == "" && d.config.paths() {
		return nil
	}
	uri := d.config.PDU
	if !strings.HasPrefix(uri, "/") {
		pdus, err := d.pdus()
		if err != nil {
			return err
		}
		switch {
		case uri != "":
			if uri, err = pick("PDU", uri, pdus); err != nil {
				return err
			}
		case len(pdus) == 1:
			uri = pdus[0]
		default:
			return fmt.Errorf("%w: the Redfish service has %d PDUs (%s). Select one with the setting `pdu`", fencing.ErrPermanent, len(pdus), strings.Join(pdus, ", "))
		}
	}
	o, err := d.link.fetch(uri)
	if err != nil {
		return err
	}
	serial := o.text("SerialNumber")
	if d.config.Serial != "" && serial != d.config.Serial {
		return fmt.Errorf("%w: the device points to the wrong PDU. %s has serial %q, but %q is configured. No command was sent", fencing.ErrPermanent, uri, serial, d.config.Serial)
	}
	d.pdu, d.serial = uri, serial
	return nil
}

func (d *OutletDevice) pdus() ([]string, error) {
	root, err := d.link.fetch("/redfish/v1/")
	if err != nil {
		return nil, err
	}
	equipment := root.object("PowerEquipment").text("@odata.id")
	if equipment == "" {
		return nil, fmt.Errorf("%w: the Redfish service root has no PowerEquipment. The device is not a Redfish PDU, or its firmware is old. "+
			"If it is a PDU, list the full Redfish paths in `outlets`",
			fencing.ErrPermanent)
	}
	if equipment, err = localPath(d.link.origin, equipment); err != nil {
		return nil, fmt.Errorf("%w: invalid PowerEquipment link: %w", fencing.ErrPermanent, err)
	}
	return d.collection(equipment, "RackPDUs")
}

// collection lists what the resource at uri links to by a name.
func (d *OutletDevice) collection(uri, name string) ([]string, error) {
	o, err := d.link.fetch(uri)
	if err != nil {
		return nil, err
	}
	list := o.object(name).text("@odata.id")
	if list == "" {
		return nil, fmt.Errorf("%w: the Redfish resource %s has no %s collection", fencing.ErrPermanent, uri, name)
	}
	return d.link.collection(list, name, ". Specify full paths instead of IDs")
}

// absent is the error for an outlet or a group that the PDU does not have, with those that stand where it was looked for.
func (d *OutletDevice) absent(s *socket) error {
	err := fmt.Errorf("%w: the PDU has no resource %s. Check the settings `pdu`, `outlets` and `group`", fencing.ErrPermanent, s.uri)
	if members, listErr := d.link.collection(path.Dir(s.uri), "outlets", ""); listErr == nil && len(members) > 0 {
		err = fmt.Errorf("%w. Available IDs: %s", err, ids(members))
	}
	return err
}

// pick returns the member whose path ends in name. Exactly one must.
func pick(what, name string, members []string) (string, error) {
	var found []string
	for _, m := range members {
		if path.Base(m) == name {
			found = append(found, m)
		}
	}
	if len(found) != 1 {
		return "", fmt.Errorf("%w: the PDU has %d matches for %s %q, but exactly one is required. Correct the device settings. Available IDs: %s", fencing.ErrPermanent, len(found), what, name, ids(members))
	}
	return found[0], nil
}

func ids(members []string) string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = path.Base(m)
	}
	return strings.Join(names, ", ")
}
