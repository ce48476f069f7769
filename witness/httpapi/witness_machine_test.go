package httpapi_test

import (
	"context"
	"strings"
	"testing"

	"github.com/quorate/quorate/hw"
	"github.com/quorate/quorate/witness/adminapi"
	"github.com/quorate/quorate/witness/httpapi"
)

// fakeAppliance is an appliance that accepts any settings.
type fakeAppliance struct{ trial hw.Trial }

func (b *fakeAppliance) Settings(context.Context) (*hw.Settings, error) {
	return &hw.Settings{Trial: new(b.trial)}, nil
}

func (b *fakeAppliance) ChangeSettings(_ context.Context, c hw.SettingsChange) (*hw.Trial, error) {
	t := hw.Trial{ID: "1", State: hw.TrialPending, Address: c.Settings["address"], Risky: c.Settings["ntp"] == ""}
	if !c.DryRun {
		b.trial = t
	}
	return &t, nil
}

func (b *fakeAppliance) ConfirmSettings(context.Context, string) (*hw.Trial, error) {
	return &hw.Trial{State: hw.TrialConfirmed}, nil
}

// Starting and confirming a change of settings depends on the other witnesses. before and after are
// the numbers of other witnesses that are alive at these two moments.
func TestSettingsChangeRequiresOtherLiveWitnesses(t *testing.T) {
	for _, c := range []struct {
		before, after        int
		setting, force, want string
	}{
		{2, 2, `"vlan":"2"`, "false", "kept"},
		{2, 1, `"vlan":"2"`, "false", "no healthy connection to w3"},
		{1, 1, `"vlan":"2"`, "false", "settings.spare"},
		{1, 1, `"ntp":"a"`, "false", "kept"},
		{0, 0, `"ntp":"a"`, "false", "no-quorum"},
		{1, 1, `"vlan":"2"`, "true", "kept"},
		{1, 0, `"vlan":"2"`, "true", "no-quorum"},
		{1, 1, `"address":"10.0.0.3"`, "true", "already the address of witness w3"},
		{1, 1, `"address":"10.0.0.9"`, "true", "settings.move"},
		{2, 2, `"address":"10.0.0.9"`, "false", "have not accepted the address 10.0.0.9"},
	} {
		d, authenticator := newSecuredDemo(t)
		d.rebuildAPI(httpapi.Options{Authenticator: authenticator, Appliance: &fakeAppliance{}})
		post := func(heard int, path, body string) (bool, string) {
			d.mem.UpdateNodeInfo(func(n *httpapi.NodeInfo) {
				*n = httpapi.NodeInfo{Name: "w1", Leader: "w2", HasQuorum: heard > 0, Witnesses: []adminapi.WitnessInfo{
					{Name: "w1", Voter: true, Alive: true},
					{Name: "w2", Voter: true, Alive: heard > 0},
					{Name: "w3", Peer: "10.0.0.3:7400", Voter: true, Alive: heard > 1},
				}}
			})
			res, text := d.doRequest("POST", "/v1/appliance"+path, `{"force":`+c.force+","+body+"}", "Who", "admin")
			return res.StatusCode == 200, text
		}
		ok, text := post(c.before, "", `"settings":{`+c.setting+"}")
		if ok {
			_, text = post(c.after, "/confirm", `"id":"1"`)
		}
		if !strings.Contains(text, c.want) {
			t.Errorf("%+v: %s", c, text)
		}
	}
}
