package agent

import (
	"github.com/quorate/quorate/witness/agent/driver/ctdb"
	"github.com/quorate/quorate/witness/agent/driver/galera"
	"github.com/quorate/quorate/witness/agent/driver/mariadb"
	"github.com/quorate/quorate/witness/agent/driver/pacemaker"
	"github.com/quorate/quorate/witness/agent/driver/script"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

// drivers maps the name of each driver section in agent.yaml to the factory of that driver.
var drivers = map[string]driverFactory{
	"mariadb": newDriverFactory(mariadb.New),
	"galera":  newDriverFactory(galera.New),
	"script":  newDriverFactory(script.New),
	"valkey":  newDriverFactory(valkey.New),
	"redis":   newDriverFactory(valkey.New),

	"pacemaker": newDriverFactory(pacemaker.New),
	"ctdb":      newDriverFactory(ctdb.New),
}
