package agent

import (
	"github.com/quorate/quorate/witness/agent/driver/mariadb"
	"github.com/quorate/quorate/witness/agent/driver/pacemaker"
	"github.com/quorate/quorate/witness/agent/driver/script"
	"github.com/quorate/quorate/witness/agent/driver/valkey"
)

// drivers has a row for each section by which a lease can name its service.
var drivers = map[string]maker{
	"mariadb": row(mariadb.New),
	"script":  row(script.New),
	"valkey":  row(valkey.New),
	"redis":   row(valkey.New),

	"pacemaker": row(pacemaker.New),
}
