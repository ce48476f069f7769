package memberconfig

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/quorate/quorate/test/must"
	"github.com/quorate/quorate/witness/api"
)

func writeKey(t *testing.T, key string) string {
	path := filepath.Join(t.TempDir(), "key")
	must.NoError(t, os.WriteFile(path, []byte(key), 0o600))
	return path
}

func toMap(items []item) map[string]item {
	out := map[string]item{}
	for _, it := range items {
		out[it.name] = it
	}
	return out
}

func TestFileIsReportedOnlyAsAKeyedHash(t *testing.T) {
	hashOf := func(key, cluster, content string) string {
		path := must.WriteFile(t, filepath.Join(t.TempDir(), "f"), content)
		c := &Config{
			KeyFile: writeKey(t, strings.Repeat(key, minKeyBytes)),
			Files:   []File{{Path: path, Name: "f", IgnoreLines: []string{"^name:"}}},
		}
		report := must.Get(c.Collect(t.Context(), "db1", cluster))(t)
		must.Equal(t, strings.Contains(string(encodeJSON(report)), "hunter"), false)
		return report.Sources[0].Items[0].Value
	}
	hash := hashOf("a", "demo", "name: pg1\npassword: hunter2\n")
	must.Equal(t, hashOf("a", "demo", "name: pg2\npassword: hunter2\n"), hash, "with another ignored line")
	must.Equal(t, hashOf("a", "demo", "name: pg1\npassword: hunter3\n") == hash, false, "with another password")
	must.Equal(t, hashOf("b", "demo", "name: pg1\npassword: hunter2\n") == hash, false, "with another key")
	must.Equal(t, hashOf("a", "shop", "name: pg1\npassword: hunter2\n") == hash, false, "in another cluster")
}

func TestNothingIsHashedWithoutAGoodKey(t *testing.T) {
	shared := writeKey(t, strings.Repeat("a", minKeyBytes))
	must.NoError(t, os.Chmod(shared, 0o644))
	for keyFile, want := range map[string]string{
		"/nonexistent":   "cannot read the key file",
		writeKey(t, "a"): "too short",
		shared:           "chmod 600",
	} {
		c := &Config{KeyFile: keyFile, Files: []File{{Path: shared, Name: "f"}}}
		report, err := c.Collect(t.Context(), "db1", "demo")
		must.Contain(t, fmt.Sprint(err), want)
		must.Contain(t, report.Sources[0].Error, "key file")
		must.Equal(t, len(report.Sources[0].Items)+len(report.KeyID), 0)
	}
}

func TestUnreadableSourceDoesNotAffectOthers(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "pipe")
	must.NoError(t, syscall.Mkfifo(pipe, 0o600))
	key := writeKey(t, strings.Repeat("a", minKeyBytes))
	c := &Config{KeyFile: key, Files: []File{
		{Path: pipe, Name: "a"}, {Path: "/nonexistent", Name: "b"}, {Path: key, Name: "c"},
	}}
	report, err := c.Collect(t.Context(), "db1", "demo")
	must.Contain(t, fmt.Sprint(err), "not a regular file")
	must.Equal(t, report.Sources[0].Error,
		"the agent cannot read this part of the configuration. See the agent's log for the cause")
	must.Equal(t, len(report.Sources[1].Items)+len(report.Sources[1].Error), 0)
	must.Equal(t, report.Sources[2].Items[1], api.ConfigItem{Name: "mode", Value: "0600"})
}

func TestOversizedSourceBecomesAnError(t *testing.T) {
	var chains []item
	for i := range 100 {
		chains = append(chains, item{fmt.Sprint(i), strings.Repeat("x", api.MaxConfigValueBytes), true})
	}
	longValue := item{"set", strings.Repeat("x", api.MaxConfigValueBytes+1), true}
	sources := []api.ConfigSource{hasher{}.encodeSource("a", []item{longValue}), hasher{}.encodeSource("b", chains)}
	must.Equal(t, len(fitSources(sources)) < maxSourcesBytes, true)
	must.Contain(t, sources[0].Items[0].Value, api.HashedValuePrefix)
	must.Equal(t, sources[1].Error, errorTooLarge)
}

func TestPostgresTextIsSecretUnlessKnown(t *testing.T) {
	items := toMap(must.Get(parsePostgresResult(`{"privileged": true, "settings": [
		{"name": "archive_command", "type": "string", "value": "upload --token x"},
		{"name": "ext.pin", "type": "integer", "value": "1234"},
		{"name": "TimeZone", "type": "string", "value": "UTC"},
		{"name": "primary_conninfo", "type": "string", "value": "password=x"},
		{"name": "shared_buffers", "type": "integer", "value": "16384", "unit": "8kB", "pending_restart": true}]}`,
	))(t).items)
	must.Equal(t, len(items), 4)
	must.Equal(t, items["archive_command"].isPublic || items["ext.pin"].isPublic, false)
	must.Equal(t, items["TimeZone"].isPublic, true)
	must.Equal(t, items["shared_buffers"], item{"shared_buffers", "131072kB (pending restart)", true})
	_, err := parsePostgresResult(`{"privileged": false}`)
	must.Contain(t, fmt.Sprint(err), "pg_read_all_settings")
}

func TestCorosyncKeysAreNamedByTheirSections(t *testing.T) {
	root := must.Get(parseCorosync(`# A comment.
totem {
	token: 3000
	key: secret
	interface {
		linknumber: 0
		bindnetaddr: 10.0.0.1
	}
}
nodelist {
	node {
		ring0_addr: fd00::2
		nodeid: 2
	}
	node {
		nodeid: 1
	}
}`))(t)
	items := toMap(root.listItems(""))
	must.Equal(t, len(items), 6)
	must.Equal(t, items["totem.token"], item{"totem.token", "3000", true})
	must.Equal(t, items["totem.key"], item{"totem.key", "secret", false})
	must.Equal(t, items["nodelist.node[2].ring0_addr"].value, "fd00::2")
	for _, invalid := range []string{"totem {", "}", "secret"} {
		_, err := parseCorosync(invalid)
		must.Equal(t, err != nil && !strings.Contains(err.Error(), "secret"), true, invalid)
	}
}

func TestCorosyncHeuristicsCommandsAreSecret(t *testing.T) {
	root := must.Get(parseCorosync(`quorum {
	device {
		heuristics {
			mode: on
			exec_db: /usr/bin/mariadb-admin --password=hunter2 ping
		}
	}
}`))(t)
	items := toMap(root.listItems(""))
	must.Equal(t, items["quorum.device.heuristics.mode"].isPublic, true)
	must.Contain(t, items["quorum.device.heuristics.exec_db"].value, "hunter2")
	must.Equal(t, items["quorum.device.heuristics.exec_db"].isPublic, false)
}

// The ruleset is in the format of nft 1.0.6.
func TestNftablesOmitsWhatChangesAtRunTime(t *testing.T) {
	items := toMap(parseNftables(`table inet f {
	flags dormant
	set banned {
		type ipv4_addr
		flags dynamic,timeout
		elements = { 10.9.9.9 }
	}

	set admins {
		type ipv4_addr
		elements = { 10.0.0.3, 10.0.0.1,
			     10.0.0.2 }
	}

	chain input {
		comment "a {"
		ip saddr 10.9.9.9 jump {
			tcp dport 1 drop
		}
		tcp dport 22 counter accept comment "password"
	}
}
table inet quorate-var-lib-mysql {
	chain input {
	}
}
`))
	must.Equal(t, len(items), 4)
	must.Equal(t, items["inet f"].value, "flags dormant")
	must.Equal(t, items["inet f set banned"].value, "type ipv4_addr\nflags dynamic,timeout")
	must.Equal(t, items["inet f set admins"].value,
		"type ipv4_addr\nelement 10.0.0.1\nelement 10.0.0.2\nelement 10.0.0.3")
	must.Equal(t, items["inet f chain input"].value,
		"ip saddr 10.9.9.9 jump {\ntcp dport 1 drop\n}\ntcp dport 22 counter accept")
}

func TestConfigErrorsAreReportedTogether(t *testing.T) {
	c := &Config{KeyFile: "key", Files: []File{{Path: "a"}, {Path: "/b"}, {Path: "/b", IgnoreLines: []string{"("}}}}
	must.Contain(t, strings.Join(c.ValidationErrors(), "\n"),
		"drift.key_file", `"a" is not absolute`, "/b is listed twice", "`ignore_lines` of /b")
	must.Contain(t, strings.Join(new(Config).ValidationErrors(), "\n"), "at least one of the keys")
}
