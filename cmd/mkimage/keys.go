package main

import (
	"crypto/x509"
	"flag"
	"fmt"
	"os"

	"github.com/quorate/quorate/image/secureboot"
)

const keysUsage = `mkimage keys creates UEFI Secure Boot keys, so that your machines boot only images
that you have signed. docs/guides/appliance.md explains how to enroll the keys.
Store PK.key and KEK.key offline. You need db.key to sign each new version.

Example:
  mkimage keys -dir secure-boot -owner "Northern Hospital"
  make image ARCH=amd64 SECURE_BOOT=secure-boot

`

// runKeysCommand implements `mkimage keys`, which creates the keys for UEFI Secure Boot.
func runKeysCommand(args []string) error {
	f := flag.NewFlagSet("mkimage keys", flag.ExitOnError)
	dir := f.String("dir", "secure-boot", "output directory for the keys")
	owner := f.String("owner", "Quorate", "owner name that the firmware shows for the keys")
	var trust []*x509.Certificate
	f.Func("trust", "additional certificate file (PEM or DER) to trust; can be repeated. "+
		"Add Microsoft's certificate if the machine has expansion cards, because their "+
		"firmware is usually signed by Microsoft", func(file string) error {
		raw, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		cert, err := secureboot.ParseCertificate(raw)
		trust = append(trust, cert)
		return err
	})
	f.Usage = func() { fmt.Fprint(f.Output(), keysUsage); f.PrintDefaults() }
	_ = f.Parse(args) // Parse exits on an error.
	if err := secureboot.GenerateKeys(*dir, *owner, trust); err != nil {
		return err
	}
	fmt.Printf("Created the Secure Boot keys in %s. "+
		"Store PK.key and KEK.key offline. You need db.key to sign each new version of the image.\n", *dir)
	return nil
}
