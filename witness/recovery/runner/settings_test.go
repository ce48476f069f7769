package runner

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

// Names stand in the commands of consoles, so none may end one.
func TestAllFaultsOfADrainAtOnce(t *testing.T) {
	_, err := Drivers[recovery.DriverHAProxy](Env{}, nil, map[string]string{"address": "a:1, b", "backend": "shop;shutdown", "wait": "-1s", "colour": ""})
	must.Contain(t, fmt.Sprint(err), `"b" is not HOST:PORT`, `"shop;shutdown" may contain only`, "wait: must be positive", "colour: no such setting")
	_, err = Drivers[recovery.DriverPgBouncer](Env{}, nil, map[string]string{"database": `a"b`, "busy": "wait", "tls": "yes", "password": "\x00"})
	must.Contain(t, fmt.Sprint(err), "address: is required", "may contain only", "refuse or cut", "Use off", "zero byte")
}
