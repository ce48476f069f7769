package pairhost

import (
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestUnsupportedServersAreNamed(t *testing.T) {
	for want, variables := range map[string]map[string]string{
		"MySQL 8.4.3 (MySQL Community Server - GPL)": {
			"version":         "8.4.3",
			"version_comment": "MySQL Community Server - GPL",
		},
		"MariaDB 10.6.18-MariaDB is not supported": {"version": "10.6.18-MariaDB"},
		"Galera": {"version": "11.8.3-MariaDB", "wsrep_on": "ON"},
	} {
		if err := checkMariaDBSupported(variables); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %q", variables, err, want)
		}
	}
	must.NoError(t, checkMariaDBSupported(map[string]string{"version": "10.11.14-MariaDB-0+deb12u2-log"}))
}

func TestManagersAreRecognizedByTheirProgram(t *testing.T) {
	for command, want := range map[string]string{
		"/usr/sbin/keepalived --dont-fork":                 "keepalived",
		"perl /usr/bin/masterha_manager --conf=/etc/a.cnf": "MHA",
		"less keepalived":                                  "",
	} {
		must.Equal(t, managerOf(strings.Fields(command)), want, "for "+command)
	}
}

func TestReplicationIsRemovedDuringTheAdoption(t *testing.T) {
	var p plan
	new(mariadbServer).planReplica(&p, nil, nil)
	must.Contain(t, fmt.Sprint(p.Problems), "no longer has a replication source")
}
