package simulated

import (
	"testing"

	"github.com/stmcginnis/gofish"
	"github.com/stmcginnis/gofish/redfish"

	"github.com/quorate/quorate/test/must"
)

// TestGofishDrivesPDU checks that the independent gofish library can find the PDU, and switch an
// outlet and a group with its own types.
func TestGofishDrivesPDU(t *testing.T) {
	bmc := Start(t, Config{PDUs: []PDU{{Groups: map[string][]string{"db1": {"A2", "A3"}}}}})
	client := must.Get(gofish.Connect(gofish.ClientConfig{
		Endpoint:  bmc.URL(),
		Username:  "admin",
		Password:  "password",
		BasicAuth: true,
		Insecure:  true,
	}))(t)
	equipment := must.Get(client.Service.PowerEquipment())(t)
	pdus, err := equipment.RackPDUs()
	if err != nil || len(pdus) != 1 {
		t.Fatalf("%v, %v", pdus, err)
	}
	outlets, err := pdus[0].Outlets()
	if err != nil || len(outlets) != 4 {
		t.Fatalf("%v, %v", outlets, err)
	}
	groups, err := pdus[0].OutletGroups()
	if err != nil || len(groups) != 1 || groups[0].OutletsCount != 2 {
		t.Fatalf("%v, %v", groups, err)
	}
	for _, o := range outlets {
		if o.PowerState != redfish.OnPowerState {
			t.Errorf("%s is %s", o.ID, o.PowerState)
		}
		if o.ID != "A1" {
			continue
		}
		o.DisableEtagMatch(true)
		must.NoError(t, o.PowerControl(redfish.OffActionPowerState))
	}
	groups[0].DisableEtagMatch(true)
	must.NoError(t, groups[0].PowerControl(redfish.OffPowerState))
	for outlet, want := range map[string]string{"1/A1": "Off", "1/A2": "Off", "1/A3": "Off", "1/A4": "On"} {
		waitForState(t, outlet+" "+want, func() any { return outlet + " " + bmc.Power(outlet) })
	}
}
