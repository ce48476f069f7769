package redfish

import (
	"fmt"
	"path"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// findOutlets verifies that the PDU is the configured one, and resolves the configured outlets or
// group to paths by following the links from the service root. It sets d.outlets and d.group only
// on success.
func (d *OutletDevice) findOutlets() error {
	if d.pdu == "" {
		if err := d.findPDU(); err != nil {
			return err
		}
	}
	if d.config.Group != "" {
		return d.findGroup()
	}
	var found []*powerTarget
	var members []string
	for _, name := range d.config.outlets {
		uri := name
		if !strings.HasPrefix(name, "/") {
			if members == nil {
				var err error
				if members, err = d.listLinkedCollection(d.pdu, "Outlets"); err != nil {
					return err
				}
			}
			var err error
			if uri, err = findMemberByID("outlet", name, members); err != nil {
				return err
			}
		}
		found = append(found, &powerTarget{name: path.Base(uri), uri: uri, kind: "Outlet"})
	}
	d.outlets = found
	return nil
}

// findGroup resolves the configured outlet group and its member outlets, and stores them in d.group
// and d.outlets.
func (d *OutletDevice) findGroup() error {
	uri := d.config.Group
	if !strings.HasPrefix(uri, "/") {
		groups, err := d.listLinkedCollection(d.pdu, "OutletGroups")
		if err != nil {
			return err
		}
		if uri, err = findMemberByID("outlet group", uri, groups); err != nil {
			return err
		}
	}
	group := &powerTarget{name: "group " + path.Base(uri), uri: uri, kind: "OutletGroup"}
	part, err := d.readPart(group)
	if err != nil {
		return err
	}
	// readPart sets parsed only if the response was usable, and then stores the resource in
	// group.last.
	if !group.parsed {
		return fmt.Errorf("%w: cannot read the outlet group (%s)", errUnexpectedResponse, part.Raw)
	}
	// The group's own power state is not trusted alone. Every member is read as well, so the group
	// and its members together must fit into the parts of one reading.
	if n := len(group.last.members); n >= fencing.MaxParts {
		return fmt.Errorf("%w: outlet group %s has too many outlets (%d) for one host. List the host's outlets in "+
			"the setting `outlets`",
			fencing.ErrPermanent, uri, n)
	}
	var members []*powerTarget
	for _, link := range group.last.members {
		member, err := localPath(d.conn.origin, link)
		if err != nil {
			return unusableLinkError("an outlet of "+group.name, err)
		}
		members = append(members, &powerTarget{name: path.Base(member), uri: member, kind: "Outlet"})
	}
	d.outlets, d.group = members, group
	return nil
}

// findPDU sets d.pdu and d.serial, and returns a permanent error if the PDU's serial number differs
// from the configured one. It does nothing if the PDU is not needed, because the settings neither
// name it nor contain IDs to look up.
func (d *OutletDevice) findPDU() error {
	if d.config.PDU == "" && d.config.Serial == "" && d.config.usesOnlyPaths() {
		return nil
	}
	uri := d.config.PDU
	if !strings.HasPrefix(uri, "/") {
		pdus, err := d.listPDUs()
		if err != nil {
			return err
		}
		switch {
		case uri != "":
			if uri, err = findMemberByID("PDU", uri, pdus); err != nil {
				return err
			}
		case len(pdus) == 1:
			uri = pdus[0]
		default:
			return fmt.Errorf("%w: the Redfish service has %d PDUs (%s). Select one with the setting `pdu`",
				fencing.ErrPermanent, len(pdus), strings.Join(pdus, ", "))
		}
	}
	o, err := d.conn.fetchObject(uri)
	if err != nil {
		return err
	}
	serial := o.getString("SerialNumber")
	if d.config.Serial != "" && serial != d.config.Serial {
		return fmt.Errorf("%w: the fence device is configured for the wrong PDU. The PDU at %s has serial %q, but "+
			"the setting `serial` is %q. No command was sent. Check the settings `url` and `serial`",
			fencing.ErrPermanent, uri, serial, d.config.Serial)
	}
	d.pdu, d.serial = uri, serial
	return nil
}

// listPDUs returns the paths of all rack PDUs of the Redfish service.
func (d *OutletDevice) listPDUs() ([]string, error) {
	root, err := d.conn.fetchObject("/redfish/v1/")
	if err != nil {
		return nil, err
	}
	equipment := root.getObject("PowerEquipment").getString("@odata.id")
	if equipment == "" {
		return nil, fmt.Errorf("%w: cannot find the outlets, because the device reports no PowerEquipment. "+
			"Check that the device is a Redfish PDU. For a PDU with old firmware, list the full Redfish paths "+
			"in `outlets`",
			fencing.ErrPermanent)
	}
	if equipment, err = localPath(d.conn.origin, equipment); err != nil {
		return nil, unusableLinkError("its list of PDUs", err)
	}
	return d.listLinkedCollection(equipment, "RackPDUs")
}

// listLinkedCollection returns the member paths of the collection to which the property name of the
// resource at uri links.
func (d *OutletDevice) listLinkedCollection(uri, name string) ([]string, error) {
	o, err := d.conn.fetchObject(uri)
	if err != nil {
		return nil, err
	}
	list := o.getObject(name).getString("@odata.id")
	if list == "" {
		return nil, fmt.Errorf("%w: the Redfish resource %s has no %s collection", fencing.ErrPermanent, uri, name)
	}
	return d.conn.listCollection(list, name, ". Specify full paths instead of IDs")
}

// notFoundError returns the permanent error for an outlet or group that the PDU does not have. The
// error lists the IDs in the parent collection if they can be read.
func (d *OutletDevice) notFoundError(s *powerTarget) error {
	err := fmt.Errorf("%w: the PDU has no resource %s. Check the settings `pdu`, `outlets` and `group`",
		fencing.ErrPermanent, s.uri)
	if members, listErr := d.conn.listCollection(path.Dir(s.uri), "outlets", ""); listErr == nil && len(members) > 0 {
		err = fmt.Errorf("%w. Available IDs: %s", err, joinIDs(members))
	}
	return err
}

// findMemberByID returns the member path whose last element is name. It returns a permanent error
// unless exactly one path matches. The noun names the kind of member in that error.
func findMemberByID(noun, name string, members []string) (string, error) {
	var found []string
	for _, m := range members {
		if path.Base(m) == name {
			found = append(found, m)
		}
	}
	if len(found) == 0 {
		return "", fmt.Errorf("%w: %s %q was not found. Correct the device settings. Available IDs: %s",
			fencing.ErrPermanent, noun, name, joinIDs(members))
	}
	if len(found) > 1 {
		return "", fmt.Errorf("%w: the ID of %s %q is ambiguous, because the PDU lists it %d times. Use the full "+
			"Redfish path instead of the ID. Available IDs: %s",
			fencing.ErrPermanent, noun, name, len(found), joinIDs(members))
	}
	return found[0], nil
}

// joinIDs returns the last elements of the member paths as a comma-separated list.
func joinIDs(members []string) string {
	names := make([]string, len(members))
	for i, m := range members {
		names[i] = path.Base(m)
	}
	return strings.Join(names, ", ")
}
