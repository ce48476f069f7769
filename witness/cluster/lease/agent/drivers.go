package agent

import (
	"quorate/witness/cluster/lease/driver/mariadb"
	"quorate/witness/cluster/lease/driver/pacemaker"
	"quorate/witness/cluster/lease/driver/script"
	"quorate/witness/cluster/lease/driver/valkey"
)

// drivers has a row for each section by which a lease can name its service.
var drivers = map[string]maker{
	"mariadb": row(mariadb.New),
	"script":  row(script.New),
	"valkey":  row(valkey.New),
	"redis":   row(valkey.New),

	"pacemaker": row(pacemaker.New),
}
