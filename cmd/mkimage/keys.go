package main

import (
	"crypto/x509"
	"flag"
	"fmt"
	"os"

	"github.com/quorate/quorate/image/secureboot"
)

const keysUsage = `mkimage keys makes the keys with which machines of yours start nothing but what you
have signed: UEFI Secure Boot. docs/appliance.md says how they get into a machine.

Lock PK.key and KEK.key away; each new version needs db.key.

Example:
  mkimage keys -dir secure-boot -owner "Northern Hospital"
  make image ARCH=amd64 SECURE_BOOT=secure-boot

`

// keys makes the keys of Secure Boot.
func keys(args []string) error {
	f := flag.NewFlagSet("mkimage keys", flag.ExitOnError)
	dir := f.String("dir", "secure-boot", "folder for the keys")
	owner := f.String("owner", "Quorate", "name that the firmware shows for them")
	var trust []*x509.Certificate
	f.Func("trust", "certificate whose programs may start as well, in PEM or DER; may be repeated. Cards with firmware of their own need that of Microsoft", func(file string) error {
		raw, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		cert, err := secureboot.Certificate(raw)
		trust = append(trust, cert)
		return err
	})
	f.Usage = func() { fmt.Fprint(f.Output(), keysUsage); f.PrintDefaults() }
	_ = f.Parse(args) // it exits
	if err := secureboot.Make(*dir, *owner, trust); err != nil {
		return err
	}
	fmt.Printf("%s: the keys are made. Lock PK.key and KEK.key away, and keep db.key for new versions\n", *dir)
	return nil
}
