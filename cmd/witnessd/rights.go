package main

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"quorate/witness/doctor"
	"quorate/witness/drift"
	"quorate/witness/member/pki"
)

// rights returns whom the files of this witness let in. The log knows nothing of them.
func (c *Config) rights() []drift.Right {
	var out []drift.Right
	add := func(name, kind, opens string) { out = append(out, drift.Right{Name: name, Kind: kind, Opens: opens}) }
	for _, k := range c.DNS.Update.Keys {
		add(k.Name, "DNS key", "writes to "+cmp.Or(strings.Join(k.Zones, ", "), "all zones"))
	}
	for _, k := range c.DNS.Transfer.Keys {
		add(k.Name, "DNS key", "takes all zones")
	}
	for _, n := range c.DNS.Transfer.Allow {
		add(n.String(), "network", "takes all zones")
	}
	if a := c.Etcd.access; a != nil {
		for _, name := range slices.Sorted(maps.Keys(a.Users)) {
			var prefixes []string
			for _, r := range a.Users[name].Rules {
				prefixes = append(prefixes, r.Prefix+"*")
			}
			if a.Users[name].Admin {
				prefixes = []string{"*"}
			}
			add(name, "etcd user", "keys "+cmp.Or(strings.Join(prefixes, ", "), "-"))
		}
	}
	if o := c.Access.OIDC; o != nil {
		for _, group := range slices.Sorted(maps.Keys(o.Roles)) {
			add(group, "group at "+o.Issuer, strings.Join(o.Roles[group], "; "))
		}
	}
	return out
}

// secretFiles returns the files that hold a secret, some of which may not be there.
func (c *Config) secretFiles() []string {
	files, folders := []string{c.Etcd.Auth, c.DNS.TLS.Key, c.Qnetd.Key}, []string{c.Data}
	if len(c.DNS.Update.Keys)+len(c.DNS.Transfer.Keys) > 0 {
		files = append(files, c.file)
	}
	if c.Etcd.TLS != nil {
		files = append(files, c.Etcd.TLS.Key)
	}
	for _, k := range c.DNS.Keys {
		files = append(files, k.File)
	}
	if c.identity != nil {
		own := c.identity.Files()
		files = append(files, own.Key, filepath.Join(filepath.Dir(own.Cert), pki.GossipKeyFile), filepath.Join(filepath.Dir(own.Cert), pki.AuthorityKeyFile))
	}
	if c.file != "" {
		folders = append(folders, filepath.Join(filepath.Dir(c.file), qnetdFolder))
	}
	for _, dir := range folders {
		entries, _ := os.ReadDir(dir) // it may not be there yet
		for _, e := range entries {
			if filepath.Ext(e.Name()) == ".key" {
				files = append(files, filepath.Join(dir, e.Name()))
			}
		}
	}
	slices.Sort(files)
	return slices.Compact(files)
}

// exposedSecrets names the files with a secret that others can read. That stops no witness:
// its vote would be lost, and the secret no safer.
func (c *Config) exposedSecrets() []doctor.Problem {
	var out []doctor.Problem
	for _, file := range c.secretFiles() {
		info, err := os.Stat(file)
		if err != nil {
			continue
		}
		if who := otherReaders(info); who != "" {
			out = append(out, one(true, "chmod "+who+"-rwx "+file+" (the witness must stay its owner, or in its group); replace the secret if others use this machine",
				"%s holds a secret and has mode %04o: others can read it", file, info.Mode().Perm())...)
		}
	}
	return out
}

func checkSecrets(_ context.Context, p *patient) []doctor.Problem {
	if p.cfg == nil {
		return nil
	}
	return p.cfg.exposedSecrets()
}
