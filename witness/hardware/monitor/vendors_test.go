package monitor

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/test/redfishtree"
)

// readBMC reads a server with the real Redfish driver. overrides holds pairs of settings and values.
func readBMC(t *testing.T, bmc *redfishtree.Server, overrides ...string) (fencing.Hardware, error) {
	settings := bmc.Settings()
	for pair := range slices.Chunk(overrides, 2) {
		settings[pair[0]] = pair[1]
	}
	return must.Get(redfish.Open(settings))(t).(fencing.HardwareReader).ReadHardware(t.Context())
}

func describeArea(a area) string {
	return fmt.Sprintf("%s %s: %s %v", a.Health, a.Redundancy, a.Reason, a.Parts)
}

const (
	failedStatus  = `{"Health": "Critical", "State": "UnavailableOffline"}`
	warningStatus = `{"Health": "Warning", "State": "Enabled"}`
	healthy       = "ok redundant"
)

// vendorCase is a tree with some changes, and the start of the expected description of each area.
type vendorCase struct {
	tree           redfishtree.Tree
	changes        [][3]string // Each change has the arguments of Server.Set.
	refusedPath    string      // Paths that contain this text get HTTP 403.
	power, storage string
}

var powerCases = map[string]vendorCase{
	"Dell": {
		tree: redfishtree.Dell(),
		power: "ok redundant: 2 working power supplies [{supply PS1 Status ok } {supply PS2 Status ok } " +
			"{supply-group System Board PS Redundancy ok N+m}]",
		storage: "ok redundant: 1 redundant volume on 4 drives [{volume data ok RAID5} {drive Physical Disk 0:1:0 ok }",
	},
	"HPE": {
		tree: redfishtree.HPE(),
		power: "ok redundant: 2 working power supplies [{supply Power supply 1 ok } {supply Power supply 2 ok } " +
			"{supply Power supply 3 absent }",
		storage: "ok redundant: 1 redundant volume on 2 drives [{volume Logical Drive 1 ok RAID1} " +
			"{drive Slot=0:Port=1I:Box=1:Bay=1 ok } {drive Slot=0:Port=1I:Box=1:Bay=2 ok }]",
	},
	"Lenovo": {
		tree:    redfishtree.Lenovo(),
		power:   "ok redundant: 4 working power supplies",
		storage: "ok redundant: 1 redundant volume on 2 drives [{volume Volume 1 ok RAID1} {drive Slot 0 ok }",
	},
	"Supermicro": {
		tree:    redfishtree.Supermicro(),
		power:   "ok redundant: 2 working power supplies",
		storage: "ok unknown: the host has 2 drives without hardware RAID",
	},
	"iDRAC drops the group when a supply is pulled": {
		tree: redfishtree.Dell(),
		changes: [][3]string{
			{redfishtree.DellPower, "PowerSupplies/0/Status", failedStatus},
			{redfishtree.DellPower, "Redundancy", "[]"},
		},
		power:   "degraded not-redundant: the BMC reports a problem with PS1 Status (Critical, UnavailableOffline)",
		storage: healthy,
	},
	"only the group reports the loss": {
		tree:    redfishtree.Dell(),
		changes: [][3]string{{redfishtree.DellPower, "Redundancy/0/Status/Health", `"Critical"`}},
		power:   "degraded not-redundant: the BMC reports a problem with System Board PS Redundancy",
		storage: healthy,
	},
	"two supplies without a group": {
		tree:    redfishtree.Dell(),
		changes: [][3]string{{redfishtree.DellPower, "Redundancy", "[]"}},
		power:   "ok unknown: 2 working power supplies, but the BMC does not report whether",
		storage: healthy,
	},
	"disabled group of an old iDRAC": {
		tree: redfishtree.Dell(),
		changes: [][3]string{
			{redfishtree.DellPower, "Redundancy/0/Status", `{"Health": "Ok", "State": "Disabled"}`},
			{redfishtree.DellPower, "Redundancy/0/Mode", `[{"Member": "N+1"}]`},
		},
		power:   "ok not-redundant: 2 working power supplies, but redundancy is disabled",
		storage: healthy,
	},
	"one supply, although the group is OK": {
		tree:    redfishtree.HPE(),
		changes: [][3]string{{redfishtree.HPEPower, "PowerSupplies/1/Status/State", `"Absent"`}},
		power:   "ok not-redundant: the host has only one power supply",
		storage: healthy,
	},
	"one of four supplies has no input": {
		tree:    redfishtree.Lenovo(),
		changes: [][3]string{{redfishtree.LenovoSupply, "LineInputStatus", `"LossOfInput"`}},
		power:   "degraded redundant: the BMC reports a problem with Power Supply 2 (no input power)",
		storage: healthy,
	},
	"an unreadable supply": {
		tree:        redfishtree.Lenovo(),
		refusedPath: "PSU2",
		power:       "unknown unknown: some data could not be read from the BMC: the BMC returned HTTP 403",
		storage:     healthy,
	},
	"Supermicro reports OK without readings": {
		tree:    redfishtree.Supermicro(),
		changes: [][3]string{{redfishtree.SupermicroPower, "PowerSupplies/1/LineInputVoltage", "null"}},
		power:   "unknown unknown: the BMC does not report the health of Power Supply Bay 2",
		storage: "ok unknown",
	},
	"supplies without a status": {
		tree:    redfishtree.Supermicro(),
		changes: [][3]string{{redfishtree.SupermicroPower, "PowerSupplies", `[{"Name": "nil"}, {"Name": "nil"}]`}},
		power:   "unknown unknown: the BMC does not report the health of Power supply 1, Power supply 2",
		storage: "ok unknown",
	},
	"a blade uses the supplies of its enclosure": {
		tree: withResource(redfishtree.Supermicro(), "/Chassis/Blade", `{"Links": {"ContainedBy": "@/Chassis/1"}}`),
		changes: [][3]string{
			{"/Systems/1", "Links/Chassis", `["@/Chassis/Blade"]`},
		},
		power:   healthy,
		storage: "ok unknown",
	},
	"no data at all": {
		tree:    redfishtree.Lenovo(),
		changes: [][3]string{{"/Systems/1", "Links", "null"}, {"/Systems/1", "Storage", "7"}},
		power:   "unknown unknown: the BMC reports no power supplies",
		storage: "unknown unknown: the BMC reports no drives",
	},
}

var storageCases = map[string]vendorCase{
	"failed drive": {
		tree: redfishtree.Dell(),
		changes: [][3]string{
			{redfishtree.DellDrive, "Status", failedStatus},
			{redfishtree.DellVolume, "Status", warningStatus},
		},
		storage: "degraded not-redundant: the BMC reports a problem with data (Warning, RAID5), Physical Disk 0:1:1",
	},
	"failed drive in a volume that still reports OK": {
		tree:    redfishtree.Dell(),
		changes: [][3]string{{redfishtree.DellDrive, "Status", failedStatus}},
		storage: "degraded unknown",
	},
	"predicted failure": {
		tree:    redfishtree.Dell(),
		changes: [][3]string{{redfishtree.DellDrive, "FailurePredicted", "true"}},
		storage: "degraded redundant: the BMC reports a problem with Physical Disk 0:1:1 (failure predicted)",
	},
	"rebuild": {
		tree:    redfishtree.Dell(),
		changes: [][3]string{{redfishtree.DellVolume, "Operations", `[{"OperationName": "Rebuilding"}]`}},
		storage: "degraded not-redundant: the BMC reports a problem with data (RAID5, rebuilding)",
	},
	"only the rollup shows the problem": {
		tree:    redfishtree.Dell(),
		changes: [][3]string{{redfishtree.DellRAID, "Status/HealthRollup", `"Warning"`}},
		storage: "degraded redundant: the BMC reports a problem with PERC H755 Front",
	},
	"iDRAC lists a plain drive as a volume": {
		tree: redfishtree.Dell(),
		changes: [][3]string{
			{redfishtree.DellVolume, "RAIDType", "null"},
			{redfishtree.DellVolume, "VolumeType", `"RawDevice"`},
		},
		storage: "ok unknown: the host has 3 drives without hardware RAID",
	},
	"a drive outside the redundant volume": {
		tree:    redfishtree.Dell(),
		changes: [][3]string{{redfishtree.DellVolume, "Links/Drives", `["@` + redfishtree.DellDrive + `"]`}},
		storage: "ok unknown: the host has 2 drives without hardware RAID",
	},
	"an unreadable drive": {
		tree:        redfishtree.Dell(),
		refusedPath: "Bay.1",
		storage:     "unknown unknown: some data could not be read",
	},
	"a problem counts although other data is unreadable": {
		tree:        redfishtree.Dell(),
		changes:     [][3]string{{redfishtree.DellVolume, "Status", warningStatus}},
		refusedPath: "Bay.1",
		storage:     "degraded not-redundant",
	},
	"only SmartStorage": {
		tree:    redfishtree.HPE(),
		changes: [][3]string{{"/Systems/1/Storage", "Members", "[]"}},
		storage: "ok redundant: 1 redundant volume on 2 drives [{volume Logical drive 1 ok RAID1} {drive Drive 1I:1:1",
	},
	"only SmartStorage shows the problem": {
		tree: redfishtree.HPE(),
		changes: [][3]string{
			{redfishtree.HPESmartDrive, "Status", warningStatus},
			{redfishtree.HPESmartDrive, "DiskDriveStatusReasons", `["NonAuthenticDrive"]`},
		},
		storage: "degraded redundant: the BMC reports a problem with Slot=0:Port=1I:Box=1:Bay=2 " +
			"(Warning, NonAuthenticDrive)",
	},
	"RAID 0": {
		tree:    redfishtree.Lenovo(),
		changes: [][3]string{{redfishtree.LenovoVolume, "RAIDType", `"RAID0"`}},
		storage: "ok not-redundant: the failure of one drive would destroy Volume 1 (RAID0)",
	},
	"old Lenovo firmware reports no RAID level": {
		tree:    redfishtree.Lenovo(),
		changes: [][3]string{{redfishtree.LenovoVolume, "RAIDType", "null"}},
		storage: "ok unknown: the BMC does not report the RAID level of Volume 1",
	},
}

func withResource(tree redfishtree.Tree, path, resource string) redfishtree.Tree {
	tree[path] = resource
	return tree
}

// The cases run at the same time, because the driver pauses before each request.
func TestVendorTrees(t *testing.T) {
	t.Parallel()
	var running sync.WaitGroup
	for _, cases := range []map[string]vendorCase{powerCases, storageCases} {
		for name, tc := range cases {
			running.Go(func() { t.Run(name, tc.check) })
		}
	}
	running.Wait()
}

func (tc vendorCase) check(t *testing.T) {
	bmc := redfishtree.Start(t, tc.tree, nil)
	for _, change := range tc.changes {
		bmc.Set(change[0], change[1], change[2])
	}
	if tc.refusedPath != "" {
		bmc.Refuse(tc.refusedPath, http.StatusForbidden)
	}
	hardware := must.Get(readBMC(t, bmc))(t)
	if tc.power == "" {
		tc.power = healthy
	}
	if got := describeArea(assessPower(&hardware)); !strings.HasPrefix(got, tc.power) {
		t.Errorf("power:\n got %s\nwant %s", got, tc.power)
	}
	if got := describeArea(assessStorage(&hardware)); !strings.HasPrefix(got, tc.storage) {
		t.Errorf("storage:\n got %s\nwant %s", got, tc.storage)
	}
	for _, request := range bmc.Requests() {
		must.Equal(t, strings.HasPrefix(request, "GET "), true, request)
	}
}

func TestReadingStopsAtRefusal(t *testing.T) {
	t.Parallel()
	for _, status := range []int{http.StatusUnauthorized, http.StatusTooManyRequests, http.StatusServiceUnavailable} {
		bmc := redfishtree.Start(t, redfishtree.Dell(), nil)
		bmc.Refuse("/Power", status)
		hardware, err := readBMC(t, bmc)
		must.Equal(t, errors.Is(err, fencing.ErrPermanent), status == http.StatusUnauthorized, status, err)
		must.Equal(t, assessStorage(&hardware).Health, "unknown", status)
		requests := bmc.Requests()
		must.Equal(t, requests[len(requests)-1], "GET /redfish/v1"+redfishtree.DellPower, status)
	}
}

func TestUnsuitableSystemIsNotRead(t *testing.T) {
	t.Parallel()
	bmc := redfishtree.Start(t, redfishtree.Dell(), nil)
	_, err := readBMC(t, bmc, "auth", "session")
	must.Contain(t, fmt.Sprint(err), "login sessions are reserved for fencing")
	must.Equal(t, len(bmc.Requests()), 0)

	_, err = readBMC(t, bmc, "serial", "SN-2")
	must.Contain(t, fmt.Sprint(err), "wrong machine")

	bmc.Set(redfishtree.DellSystem, "PowerState", `"Off"`)
	_, err = readBMC(t, bmc)
	must.Contain(t, fmt.Sprint(err), "not powered on")
}
