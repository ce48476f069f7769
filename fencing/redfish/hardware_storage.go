package redfish

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/fencing"
)

// storagePart is a volume or a drive, with the serial number or the durable name that identifies
// the same part in another schema.
type storagePart struct {
	fencing.Part
	identity string
}

// storageParts collects the parts of all storage controllers of a system.
type storageParts struct {
	controllers     []fencing.Part
	volumes, drives []storagePart
}

// readStorage returns the controllers that report a problem, the volumes and the drives of a
// system.
//
// iLO 4 and iLO 5 describe Smart Array controllers in HPE's SmartStorage schema. Later firmware of
// iLO 5 describes them in the standard schema too, and the two descriptions can disagree.
func (w *walker) readStorage(system jsonObject) (controllers, volumes, drives []fencing.Part) {
	var standard, smart storageParts
	for _, storage := range w.fetchMembers(system.getLink("Storage")) {
		w.readController(storage, &standard)
	}
	links := w.fetch(system.getHPE().getObject("Links").getLink("SmartStorage")).getObject("Links")
	for _, collection := range []string{"ArrayControllers", "HostBusAdapters"} {
		for _, controller := range w.fetchMembers(links.getLink(collection)) {
			w.readSmartController(controller, &smart)
		}
	}
	return append(standard.controllers, smart.controllers...),
		mergeParts(standard.volumes, smart.volumes), mergeParts(standard.drives, smart.drives)
}

// readController adds the parts of one Storage resource to all.
func (w *walker) readController(storage jsonObject, all *storageParts) {
	var volumes, drives []storagePart
	inVolume := map[string]bool{}
	for _, volume := range w.fetchMembers(storage.getLink("Volumes")) {
		// iDRAC lists each drive without RAID as a volume of the type RawDevice.
		kind := cmp.Or(volume.getString("RAIDType"), volume.getString("VolumeType"))
		if kind == "None" || kind == "RawDevice" {
			continue
		}
		volumes = append(volumes, parseVolume(volume, kind))
		for _, link := range volume.getObject("Links").getLinks("Drives") {
			inVolume[strings.TrimSuffix(link, "/")] = true
		}
	}
	for _, resource := range w.fetchAll(storage.getLinks("Drives")) {
		drive := parseDrive(resource)
		isInVolume := inVolume[strings.TrimSuffix(resource.getString("@odata.id"), "/")]
		drive.IsPassThrough = !isInVolume && !isUnusedDrive(resource)
		if drive.Health != fencing.PartAbsent { // iLO lists each empty bay as a drive.
			drives = append(drives, drive)
		}
	}

	controller := newPart(cmp.Or(storage.getTrimmedString("Name"), storage.getString("Id")), storage)
	for _, resource := range w.inlineObjects(storage, "StorageControllers") {
		if inner := newPart(controller.Name, resource); inner.Health > controller.Health {
			controller = inner
		}
	}
	// The rollup adds information only if no volume or drive explains it, as with a failed cache
	// battery.
	rollup := storage.getObject("Status").getString("HealthRollup")
	isExplained := slices.ContainsFunc(slices.Concat(volumes, drives), func(p storagePart) bool {
		return p.Health >= fencing.PartWarning
	})
	if !isExplained && parseHealth(rollup) > max(controller.Health, fencing.PartOK) {
		addProblem(&controller, parseHealth(rollup),
			"the BMC does not name the faulty part, but rates the controller's overall health as "+rollup)
	}
	all.addController(controller)
	all.volumes = append(all.volumes, volumes...)
	all.drives = append(all.drives, drives...)
}

// addController adds a controller if it reports a problem. Healthy controllers are omitted, because
// many BMCs report no health for onboard controllers.
func (all *storageParts) addController(controller fencing.Part) {
	if controller.Health >= fencing.PartWarning {
		all.controllers = append(all.controllers, controller)
	}
}

// parseVolume converts a Volume resource. kind is its RAIDType, or else its VolumeType.
func parseVolume(resource jsonObject, kind string) storagePart {
	name := cmp.Or(resource.getTrimmedString("DisplayName"), resource.getTrimmedString("Name"),
		"Volume "+resource.getString("Id"))
	volume := storagePart{Part: newPart(name, resource)}
	if identifiers := resource.getObjects("Identifiers"); len(identifiers) > 0 {
		// Some controllers write this name with hyphens, which SmartStorage omits.
		volume.identity = strings.ReplaceAll(identifiers[0].getString("DurableName"), "-", "")
	}
	setVolumeLayout(&volume.Part, kind)
	if isRebuilding(resource) {
		addProblem(&volume.Part, fencing.PartWarning, "rebuilding")
	}
	return volume
}

// redundantVolumePattern matches the values of RAIDType and VolumeType that survive the loss of a
// drive.
var redundantVolumePattern = regexp.MustCompile(
	`^(RAID([1-6]|01).*|Mirrored|StripedWithParity|SpannedMirrors|SpannedStripesWithParity)$`)

// setVolumeLayout sets the layout of a volume from its RAID type, which may be empty.
func setVolumeLayout(volume *fencing.Part, kind string) {
	switch {
	case redundantVolumePattern.MatchString(kind):
		volume.Layout = fencing.LayoutRedundant
	case kind == "RAID0" || kind == "RAID00" || kind == "NonRedundant":
		volume.Layout = fencing.LayoutNotRedundant
	}
	addDetail(volume, kind)
}

// isRebuilding reports whether a volume or a drive lists a rebuild among its operations. The health
// may be OK during a rebuild, although the redundancy is not restored yet.
func isRebuilding(resource jsonObject) bool {
	return slices.ContainsFunc(resource.getObjects("Operations"), func(operation jsonObject) bool {
		name := operation.getString("Operation") + operation.getString("OperationName")
		return strings.Contains(strings.ToLower(name), "rebuild")
	})
}

// parseDrive converts a Drive resource. The name is the label of the bay if there is one, because
// several vendors give all drives of one model the same name.
func parseDrive(resource jsonObject) storagePart {
	label := resource.getObject("PhysicalLocation").getObject("PartLocation").getTrimmedString("ServiceLabel")
	if locations := resource.getObjects("Location"); label == "" && len(locations) > 0 {
		label = locations[0].getTrimmedString("Info")
	}
	name := cmp.Or(label, resource.getTrimmedString("Name"), "Drive "+resource.getString("Id"))
	drive := storagePart{Part: newPart(name, resource), identity: resource.getTrimmedString("SerialNumber")}
	if resource.getBool("FailurePredicted") {
		addProblem(&drive.Part, fencing.PartWarning, "failure predicted")
	}
	if isRebuilding(resource) {
		addProblem(&drive.Part, fencing.PartWarning, "rebuilding")
	}
	return drive
}

// isUnusedDrive reports whether a drive holds no data, because it is a spare or is not configured.
func isUnusedDrive(resource jsonObject) bool {
	spare := resource.getString("HotspareType")
	state := resource.getObject("Status").getString("State")
	isSpare := spare != "" && spare != "None"
	return isSpare || state == "StandbySpare" || state == "StandbyOffline"
}

// readSmartController adds the parts of a controller in HPE's SmartStorage schema to all.
func (w *walker) readSmartController(controller jsonObject, all *storageParts) {
	all.addController(newPart(cmp.Or(controller.getTrimmedString("Model"), "Smart Storage controller"), controller))
	links := controller.getObject("Links")
	for _, resource := range w.fetchMembers(links.getLink("LogicalDrives")) {
		volume := newPart("Logical drive "+resource.getString("Id"), resource)
		if level := resource.getString("Raid"); level != "" {
			setVolumeLayout(&volume, "RAID"+level)
		}
		addStatusReasons(&volume, resource.getStrings("LogicalDriveStatusReasons"))
		all.volumes = append(all.volumes, storagePart{volume, resource.getString("VolumeUniqueIdentifier")})
	}
	for _, resource := range w.fetchMembers(cmp.Or(links.getLink("PhysicalDrives"), links.getLink("Drives"))) {
		drive := newPart("Drive "+cmp.Or(resource.getTrimmedString("Location"), resource.getString("Id")), resource)
		addStatusReasons(&drive, resource.getStrings("DiskDriveStatusReasons"))
		use := resource.getString("DiskDriveUse")
		drive.IsPassThrough = use != "Data" && use != "Spare"
		if drive.Health != fencing.PartAbsent {
			all.drives = append(all.drives, storagePart{drive, resource.getTrimmedString("SerialNumber")})
		}
	}
}

// addStatusReasons adds the reasons that SmartStorage gives for a problem to the details of a part.
func addStatusReasons(part *fencing.Part, reasons []string) {
	for _, reason := range reasons {
		if reason != "None" && reason != "Ok" {
			addDetail(part, reason)
		}
	}
}

// mergeParts returns the parts of both schemas. A part that is in both is listed once, with the
// name from the standard schema and the worse of the two health values.
func mergeParts(standard, smart []storagePart) (parts []fencing.Part) {
	for _, p := range standard {
		parts = append(parts, p.Part)
	}
	for _, p := range smart {
		i := slices.IndexFunc(standard, func(other storagePart) bool {
			return p.identity != "" && strings.EqualFold(other.identity, p.identity)
		})
		switch {
		case i < 0:
			parts = append(parts, p.Part)
		case p.Health > parts[i].Health:
			parts[i].Health = p.Health
			parts[i].Details = p.Details
		}
	}
	return parts
}
