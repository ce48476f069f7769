package calendar

import (
	"io/fs"
	"testing"
	"testing/fstest"
	"time"

	"github.com/quorate/quorate/test/must"
)

func TestNewerZoneDataWins(t *testing.T) {
	builtin := openZones(fstest.MapFS{})
	tokyo := must.Get(fs.ReadFile(builtin.sources[0], "Asia/Tokyo"))(t)
	winter := time.Date(2027, 1, 20, 9, 0, 0, 0, time.UTC)
	for _, c := range []struct{ system, version, origin, vancouver string }{
		{"2025b", builtin.version, "built-in", "02:00"},
		{"unknown", builtin.version, "built-in", "02:00"},
		{builtin.version, builtin.version, "system", "18:00"},
		{"2099a", "2099a", "system", "18:00"},
	} {
		// This system has the rules of Tokyo for Vancouver, which shows whose data is used.
		d := openZones(fstest.MapFS{
			"tzdata.zi":         {Data: []byte("# version " + c.system + "\n")},
			"America/Vancouver": {Data: tokyo},
		})
		must.Equal(t, d.version+" "+d.origin, c.version+" "+c.origin)
		must.Equal(t, winter.In(d.load("America/Vancouver")).Format("15:04"), c.vancouver)
		must.Equal(t, winter.In(d.load("America/Edmonton")).Format("15:04"), "03:00", "the system lacks this zone")
		must.Equal(t, d.load("America/Nowhere") == nil, true)
	}
}

func TestValidateLoadsNoZone(t *testing.T) {
	original := zones
	defer func() { zones = original }()
	zones = func() *zoneDatabase {
		t.Error("Validate used the time zone database")
		return original()
	}
	must.NoError(t, Validate("Mon Europe/Dublin"))
	must.NoError(t, Validate("Mon America/Nowhere"))
	must.Equal(t, Validate("Mon /etc/localtime") != nil, true)
}
