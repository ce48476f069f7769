package redfishtree

import (
	"fmt"
	"strings"
)

// ok is the status of a healthy resource.
const ok = `"Status": {"Health": "OK", "State": "Enabled"}`

// newTree returns a tree with one running system. properties is added to the system resource.
func newTree(system, manufacturer, model, properties string) Tree {
	tree := Tree{
		"": `{"RedfishVersion": "1.11.0", "Systems": "@/Systems", "Chassis": "@/Chassis"}`,
		system: fmt.Sprintf(`{"@odata.type": "#ComputerSystem.v1_13_0.ComputerSystem", "PowerState": "On",
			"Manufacturer": %q, "Model": %q, "SerialNumber": "SN-1",
			"Actions": {"#ComputerSystem.Reset": {"target": "/redfish/v1%s/Actions/ComputerSystem.Reset",
				"ResetType@Redfish.AllowableValues": ["On", "ForceOff"]}}, %s}`, manufacturer, model, system, properties),
	}
	tree.addCollection("/Systems", system)
	return tree
}

// linksTo returns a JSON array of links.
func linksTo(paths ...string) string {
	links := make([]string, len(paths))
	for i, path := range paths {
		links[i] = `"@` + path + `"`
	}
	return "[" + strings.Join(links, ", ") + "]"
}

func (tree Tree) addCollection(path string, members ...string) {
	tree[path] = `{"Members": ` + linksTo(members...) + `}`
}

// These are paths in the tree of [Dell].
const (
	DellSystem  = "/Systems/System.Embedded.1"
	DellPower   = dellChassis + "/Power"
	DellRAID    = DellSystem + "/Storage/RAID.SL.3-1"
	DellVolume  = DellRAID + "/Volumes/Disk.Virtual.239:RAID.SL.3-1"
	DellDrive   = DellRAID + "/Drives/Disk.Bay.1:Enclosure.Internal.0-1:RAID.SL.3-1"
	dellChassis = "/Chassis/System.Embedded.1"
)

// Dell returns an iDRAC 9 with two supplies, a RAID 5 volume on three drives, and a hot spare. It
// has both power schemas, and an onboard controller whose health is null.
func Dell() Tree {
	const subsystem, onboard = dellChassis + "/PowerSubsystem", DellSystem + "/Storage/AHCI.Embedded.1-1"
	tree := newTree(DellSystem, "Dell Inc.", "PowerEdge R750",
		`"Storage": "@`+DellSystem+`/Storage", "Links": {"Chassis": ["@`+dellChassis+`"]}`)
	tree[dellChassis] = `{"Power": "@` + DellPower + `", "PowerSubsystem": "@` + subsystem + `"}`
	tree[DellPower] = `{
		"PowerSupplies": [
			{"Name": "PS1 Status", "LineInputVoltage": 230, "PowerInputWatts": 310.5, ` + ok + `},
			{"Name": "PS2 Status", "LineInputVoltage": 228, "PowerInputWatts": 5, ` + ok + `}],
		"Redundancy": [{"Name": "System Board PS Redundancy", "Mode": "N+m", "MinNumNeeded": 1, ` + ok + `}]}`
	tree[subsystem] = `{"PowerSupplies": "@` + subsystem + `/PowerSupplies", "PowerSupplyRedundancy": [], ` + ok + `}`

	var drives []string
	for bay, spare := range []string{"None", "None", "None", "Global"} {
		path := strings.Replace(DellDrive, "Bay.1", fmt.Sprint("Bay.", bay), 1)
		drives = append(drives, path)
		tree[path] = fmt.Sprintf(`{"Name": "Physical Disk 0:1:%d", "HotspareType": %q, "FailurePredicted": false,
			"Location": [], "PhysicalLocation": {"PartLocation": {"LocationOrdinalValue": %[1]d}}, %[3]s}`, bay, spare, ok)
	}
	tree.addCollection(DellSystem+"/Storage", DellRAID, onboard)
	tree[DellRAID] = `{"Name": "PERC H755 Front", "Drives": ` + linksTo(drives...) + `,
		"Volumes": "@` + DellRAID + `/Volumes", "StorageControllers": [{` + ok + `}],
		"Status": {"Health": "OK", "HealthRollup": "OK", "State": "Enabled"}}`
	tree.addCollection(DellRAID+"/Volumes", DellVolume)
	tree[DellVolume] = `{"Name": "data", "DisplayName": null, "RAIDType": "RAID5", "VolumeType": "StripedWithParity",
		"Operations": [], "Links": {"Drives": ` + linksTo(drives[:3]...) + `}, ` + ok + `}`
	tree[onboard] = `{"Name": "SATA Controller [AHCI mode]", "Drives": [], "Volumes": "@` + onboard + `/Volumes",
		"Status": {"Health": null, "HealthRollup": null, "State": "Enabled"}}`
	tree.addCollection(onboard + "/Volumes")
	return tree
}

// These are paths in the tree of [HPE].
const (
	HPESystem      = "/Systems/1"
	HPEPower       = "/Chassis/1/Power"
	HPESmartVolume = hpeSmartArray + "/LogicalDrives/1"
	HPESmartDrive  = hpeSmartArray + "/DiskDrives/1"
	hpeSmartArray  = "/Systems/1/SmartStorage/ArrayControllers/0"
)

// HPE returns an iLO 5 with two supplies and a RAID 1 volume. Its links end with a slash, its
// supplies have the same name, and its empty supply bay has the health Warning. It describes the
// same volume and drives in the standard schema and in SmartStorage, and lists an empty drive bay.
func HPE() Tree {
	const storage, smart = "/Systems/1/Storage/DE07A000", "/Systems/1/SmartStorage"
	tree := newTree(HPESystem, "HPE", "ProLiant DL380 Gen10", `"Storage": "@/Systems/1/Storage/",
		"Links": {"Chassis": ["@/Chassis/1/"]}, "Oem": {"Hpe": {"Links": {"SmartStorage": "@`+smart+`/"}}}`)
	tree["/Chassis/1"] = `{"Power": "@` + HPEPower + `/"}`
	tree[HPEPower] = `{
		"PowerSupplies": [
			{"Name": "HpeServerPowerSupply", "LineInputVoltage": 231, "Oem": {"Hpe": {"BayNumber": 1}}, ` + ok + `},
			{"Name": "HpeServerPowerSupply", "LineInputVoltage": 230, "Oem": {"Hpe": {"BayNumber": 2}}, ` + ok + `},
			{"Oem": {"Hpe": {"BayNumber": 3}}, "Status": {"Health": "Warning", "State": "Absent"}}],
		"Redundancy": [{"Name": "PowerSupply Redundancy Group 1", "Mode": "Failover", "MinNumNeeded": 2, ` + ok + `}]}`

	drives := []string{storage + "/Drives/0", storage + "/Drives/1", storage + "/Drives/64520"}
	for i := range 2 {
		tree[drives[i]] = fmt.Sprintf(`{"Name": "960GB 6G SATA SSD", "SerialNumber": "D%d", "HotspareType": "None",
			"PhysicalLocation": {"PartLocation": {"ServiceLabel": "Slot=0:Port=1I:Box=1:Bay=%d"}}, %s}`, i, i+1, ok)
		tree[fmt.Sprint(hpeSmartArray, "/DiskDrives/", i)] = fmt.Sprintf(`{"Name": "HpeSmartStorageDiskDrive",
			"SerialNumber": "D%d", "Location": "1I:1:%d", "DiskDriveUse": "Data", "DiskDriveStatusReasons": ["None"],
			%s}`, i, i+1, ok)
	}
	tree[drives[2]] = `{"Name": "Empty Bay", "Status": {"Health": "OK", "State": "Absent"}}`
	tree.addCollection("/Systems/1/Storage", storage)
	tree[storage] = `{"Name": "HPE Smart Array P408i-a SR Gen10", "Drives": ` + linksTo(drives...) + `,
		"Volumes": "@` + storage + `/Volumes", "Status": {"HealthRollup": "OK", "State": "Enabled"}}`
	tree.addCollection(storage+"/Volumes", storage+"/Volumes/1")
	tree[storage+"/Volumes/1"] = `{"Name": "SR Volume 1", "DisplayName": "Logical Drive 1", "RAIDType": "RAID1",
		"Identifiers": [{"DurableName": "600508B1-AA"}], "Links": {"Drives": ` + linksTo(drives[:2]...) + `}, ` + ok + `}`

	tree[smart] = `{"Status": {"Health": "OK"},
		"Links": {"ArrayControllers": "@` + smart + `/ArrayControllers/", "HostBusAdapters": "@` + smart + `/HBAs/"}}`
	tree.addCollection(smart + "/HBAs")
	tree.addCollection(smart+"/ArrayControllers", hpeSmartArray+"/")
	tree[hpeSmartArray] = `{"Model": "HPE Smart Array P408i-a SR Gen10", ` + ok + `, "Links": {
		"LogicalDrives": "@` + hpeSmartArray + `/LogicalDrives/", "PhysicalDrives": "@` + hpeSmartArray + `/DiskDrives/"}}`
	tree.addCollection(hpeSmartArray+"/LogicalDrives", HPESmartVolume+"/")
	tree.addCollection(hpeSmartArray+"/DiskDrives", hpeSmartArray+"/DiskDrives/0/", HPESmartDrive+"/")
	tree[HPESmartVolume] = `{"Id": "1", "Name": "HpeSmartStorageLogicalDrive", "Raid": "1",
		"VolumeUniqueIdentifier": "600508B1AA", "LogicalDriveStatusReasons": ["Ok"], ` + ok + `}`
	return tree
}

// These are paths in the tree of [Lenovo].
const (
	LenovoSupply    = LenovoSubsystem + "/PowerSupplies/PSU2"
	LenovoSubsystem = "/Chassis/1/PowerSubsystem"
	LenovoVolume    = lenovoRAID + "/Volumes/1"
	lenovoRAID      = "/Systems/1/Storage/RAID_Slot4"
)

// Lenovo returns an XClarity Controller with four supplies and a RAID 1 volume without a name. Real
// controllers also have a Power resource. This tree omits it, so that the PowerSubsystem is used.
func Lenovo() Tree {
	tree := newTree("/Systems/1", "Lenovo", "ThinkSystem SR650 V2",
		`"Storage": "@/Systems/1/Storage", "Links": {"Chassis": ["@/Chassis/1"]}`)
	tree["/Chassis/1"] = `{"PowerSubsystem": "@` + LenovoSubsystem + `"}`
	var supplies []string
	for i := 1; i <= 4; i++ {
		path := fmt.Sprint(LenovoSubsystem, "/PowerSupplies/PSU", i)
		supplies = append(supplies, path)
		tree[path] = fmt.Sprintf(`{"Id": "PSU%d", "Name": "Power Supply %[1]d", %s}`, i, ok)
	}
	tree.addCollection(LenovoSubsystem+"/PowerSupplies", supplies...)
	tree[LenovoSubsystem] = `{"PowerSupplies": "@` + LenovoSubsystem + `/PowerSupplies", ` + ok + `,
		"PowerSupplyRedundancy": [{"RedundancyType": "NPlusM", "MinNeededInGroup": 2,
			"RedundancyGroup": ` + linksTo(supplies...) + `, ` + ok + `}]}`

	drives := []string{lenovoRAID + "/Drives/Disk.0", lenovoRAID + "/Drives/Disk.1"}
	for i, path := range drives {
		tree[path] = fmt.Sprintf(`{"Name": "600GB 10K SAS HDD", "FailurePredicted": false,
			"Location": [{"InfoFormat": "Slot Number", "Info": "Slot %d"}], %s}`, i, ok)
	}
	tree.addCollection("/Systems/1/Storage", lenovoRAID+"/")
	tree[lenovoRAID] = `{"Name": "RAID Storage", "Drives": ` + linksTo(drives...) + `,
		"Volumes": "@` + lenovoRAID + `/Volumes/", "StorageControllers": [{` + ok + `}], ` + ok + `}`
	tree.addCollection(lenovoRAID+"/Volumes", LenovoVolume)
	tree[LenovoVolume] = `{"Id": "1", "Name": "", "RAIDType": "RAID1",
		"Links": {"Drives": ` + linksTo(drives...) + `}, ` + ok + `}`
	return tree
}

// SupermicroPower is a path in the tree of [Supermicro].
const SupermicroPower = "/Chassis/1/Power"

// Supermicro returns a BMC with two supplies, and two NVMe drives without a RAID controller. The
// drives are below a chassis, and not below their controller.
func Supermicro() Tree {
	const storage, backplane = "/Systems/1/Storage/NVMeSSD", "/Chassis/NVMeSSD.0.Group.0.StorageBackplane"
	tree := newTree("/Systems/1", "Supermicro", "SYS-121H-TNR",
		`"Storage": "@/Systems/1/Storage", "Links": {"Chassis": ["@/Chassis/1"]}`)
	tree["/Chassis/1"] = `{"Power": "@` + SupermicroPower + `"}`
	tree[SupermicroPower] = `{
		"PowerSupplies": [
			{"Name": "Power Supply Bay 1", "LineInputVoltage": 232, ` + ok + `},
			{"Name": "Power Supply Bay 2", "LineInputVoltage": 233, ` + ok + `}],
		"Redundancy": [{"Name": "PowerSupply Redundancy Group 1", "Mode": "Failover", "MinNumNeeded": 1, ` + ok + `}]}`
	drives := []string{backplane + "/Drives/Disk.Bay.0", backplane + "/Drives/Disk.Bay.1"}
	for i, path := range drives {
		tree[path] = fmt.Sprintf(`{"Name": "Disk.Bay.%d", "FailurePredicted": false, %s}`, i, ok)
	}
	tree.addCollection("/Systems/1/Storage", storage)
	tree[storage] = `{"Name": "NVMe Storage System", "Drives": ` + linksTo(drives...) + `, ` + ok + `}`
	return tree
}
