package simulated

import (
	"testing"

	"github.com/stmcginnis/gofish"

	"github.com/quorate/quorate/test/must"
)

// TestGofishDrivesPDU checks that the independent gofish library can find the PDU, and switch an
// outlet and a group.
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
	if err != nil || len(groups) != 1 {
		t.Fatalf("%v, %v", groups, err)
	}
	must.Equal(t, len(must.Get(groups[0].Outlets())(t)), 2, "as the number of outlets in the group")
	for _, o := range outlets {
		if o.PowerState != "On" {
			t.Errorf("%s is %s", o.ID, o.PowerState)
		}
		if o.ID != "A1" {
			continue
		}
		// Outlet.PowerControl misnames the parameter. See findings/gofish-outlet-parameter.sh.
		action := o.ODataID + "/Actions/Outlet.PowerControl"
		response := must.Get(client.Post(action, map[string]any{"PowerState": "Off"}))(t)
		must.NoError(t, response.Body.Close())
	}
	groups[0].DisableEtagMatch(true)
	must.Get(groups[0].PowerControl("Off"))(t)
	for outlet, want := range map[string]string{"1/A1": "Off", "1/A2": "Off", "1/A3": "Off", "1/A4": "On"} {
		waitForState(t, outlet+" "+want, func() any { return outlet + " " + bmc.Power(outlet) })
	}
}
