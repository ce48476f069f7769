// Package memberconfig reads the configuration of a cluster member on its host, and reports it to
// the witnesses, which compare the members with each other.
//
// Only agent.yaml determines what is read. A witness's response can do nothing but request the same
// report again. A value that may contain a secret leaves the host only as a keyed hash, and the
// witnesses never receive the key.
//
// Start reading at [Reporter]. The user guide is docs/guides/drift.md.
package memberconfig

import (
	"cmp"
	"fmt"
	"path/filepath"
	"regexp"

	"github.com/quorate/quorate/witness/api"
)

// Limits of the list of files.
const (
	maxFiles         = 50
	maxFileNameBytes = 255
)

// Config is the section `drift` of a task in agent.yaml.
type Config struct {
	// KeyFile contains the key for hashes. All members of the cluster must have the same key.
	KeyFile    string      `yaml:"key_file"`
	PostgreSQL *PostgreSQL `yaml:"postgresql"`
	MariaDB    *MariaDB    `yaml:"mariadb"`
	Redis      *Redis      `yaml:"redis"` // Redis also applies to Valkey.
	// Corosync is the path of corosync.conf.
	Corosync string `yaml:"corosync"`
	Nftables bool   `yaml:"nftables"`
	Files    []File `yaml:"files"`
}

// ValidationErrors fills in the defaults, and returns one message for each invalid setting. It
// reads no file.
func (c *Config) ValidationErrors() (errs []string) {
	checkPath := func(key, path string) {
		if path != "" && !filepath.IsAbs(path) {
			errs = append(errs, "drift."+key+": must be an absolute path")
		}
	}
	c.KeyFile = cmp.Or(c.KeyFile, "/etc/quorate/drift.key")
	checkPath("key_file", c.KeyFile)
	checkPath("corosync", c.Corosync)
	if p := c.PostgreSQL; p != nil {
		p.SocketDir = cmp.Or(p.SocketDir, "/var/run/postgresql")
		p.Port = cmp.Or(p.Port, 5432)
		p.User = cmp.Or(p.User, "postgres")
		checkPath("postgresql.socket_dir", p.SocketDir)
	}
	if m := c.MariaDB; m != nil {
		m.Socket = cmp.Or(m.Socket, "/run/mysqld/mysqld.sock")
		m.User = cmp.Or(m.User, "root")
		checkPath("mariadb.socket", m.Socket)
		checkPath("mariadb.password_file", m.PasswordFile)
	}
	if r := c.Redis; r != nil {
		r.Address = cmp.Or(r.Address, "127.0.0.1:6379")
		checkPath("redis.socket", r.Socket)
		checkPath("redis.password_file", r.PasswordFile)
	}
	errs = append(errs, c.validateFiles()...)
	if len(c.listSources()) == 0 {
		errs = append(errs, "drift: this section has nothing to compare. Add at least one of the keys "+
			"`postgresql`, `mariadb`, `redis`, `corosync`, `nftables` and `files`")
	}
	return errs
}

// validateFiles fills in the names of the files, and returns one message for each invalid setting.
func (c *Config) validateFiles() (errs []string) {
	if len(c.Files) > maxFiles {
		errs = append(errs, fmt.Sprintf("drift.files: the list has %d entries, but the limit is "+
			"%d", len(c.Files), maxFiles))
	}
	seen := map[string]bool{}
	for i := range c.Files {
		f := &c.Files[i]
		f.Name = cmp.Or(f.Name, f.Path)
		switch {
		case !filepath.IsAbs(f.Path):
			errs = append(errs, fmt.Sprintf("drift.files: the path %q is not absolute", f.Path))
		case seen[f.Name]:
			errs = append(errs, fmt.Sprintf("drift.files: %s is listed twice", f.Name))
		case len(f.Name) > maxFileNameBytes:
			errs = append(errs, fmt.Sprintf(
				"drift.files: the `name` of the entry for %s is too long. Set a `name` of at most %d bytes",
				f.Path, maxFileNameBytes))
		}
		seen[f.Name] = true
		for _, pattern := range f.IgnoreLines {
			if _, err := regexp.Compile(pattern); err != nil {
				errs = append(errs, fmt.Sprintf("drift.files: `ignore_lines` of %s is invalid: %s", f.Path, err))
			}
		}
	}
	return errs
}

// listSources returns the function that reads each configured source, by the name of the source.
func (c *Config) listSources() map[string]readFunc {
	sources := map[string]readFunc{}
	if c.PostgreSQL != nil {
		sources[api.SourcePostgreSQL] = c.PostgreSQL.readSettings
	}
	if c.MariaDB != nil {
		sources[api.SourceMariaDB] = c.MariaDB.readSettings
	}
	if c.Redis != nil {
		sources[api.SourceRedis] = c.Redis.readSettings
	}
	if c.Corosync != "" {
		sources[api.SourceCorosync] = c.readCorosync
	}
	if c.Nftables {
		sources[api.SourceNftables] = readNftables
	}
	for _, f := range c.Files {
		sources[api.SourceFilePrefix+f.Name] = f.readProperties
	}
	return sources
}
