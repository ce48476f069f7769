package runner

import (
	"fmt"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/recovery"
)

// Names become part of admin console commands, so a name must not be able to end a command.
func TestDrainDriversReturnAllErrors(t *testing.T) {
	_, err := Drivers[recovery.DriverHAProxy](Env{}, nil, map[string]string{
		"address":       "a:1, b",
		"backend":       "shop;shutdown",
		"drain_timeout": "-1s",
		"colour":        "",
	})
	must.Contain(t, fmt.Sprint(err), `"b" is not in the form HOST:PORT`,
		`"shop;shutdown" is not a valid name. A name may contain only`,
		"drain_timeout: must be positive", "colour: no such setting")
	_, err = Drivers[recovery.DriverPgBouncer](Env{}, nil, map[string]string{
		"database":         `a"b`,
		"on_drain_timeout": "wait",
		"tls":              "yes",
		"password":         "\x00",
	})
	must.Contain(t, fmt.Sprint(err), "address: is required", "may contain only", "abort or terminate", "Use off",
		"zero byte")
}
