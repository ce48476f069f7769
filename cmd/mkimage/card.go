package main

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"strings"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/update"
)

// card makes the card of a Raspberry Pi.
func card(a *image.Appliance, board, out string, signer ed25519.PrivateKey, more []image.File) error {
	parts := "out/" + board
	if board != "rpi" || a.Arch != "arm64" {
		return fmt.Errorf("unsupported board %q with architecture %s. Only rpi with arm64 is supported. Most other boards can boot the UEFI image", board, a.Arch)
	}
	if a.SecureBoot != nil {
		return fmt.Errorf("board %s does not support UEFI Secure Boot. Omit -secure-boot", board)
	}
	system, err := a.PiSystemImage(parts)
	if err != nil {
		return err
	}
	c, err := a.SDCard(parts, system, more...)
	if err != nil {
		return err
	}
	if err := c.Write(out); err != nil {
		return err
	}
	if err := sign(out, system, signer); err != nil {
		return err
	}
	fmt.Printf("%s: disk image to write to an SD card (the system partition holds %.1f MB)\n", out, float64(len(system))/1e6)
	return nil
}

// sign writes a version beside its image as an update, if there is a key.
func sign(out string, version []byte, signer ed25519.PrivateKey) error {
	if signer == nil {
		return nil
	}
	signed, err := update.Sign(version, signer)
	if err != nil {
		return err
	}
	name := strings.TrimSuffix(out, ".img") + ".update"
	if err := os.WriteFile(name, signed, 0o644); err != nil {
		return err
	}
	fmt.Printf("%s: update file for `witnessctl appliance upgrade --image`\n", name)
	return nil
}
