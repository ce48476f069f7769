package main

import (
	"crypto/ed25519"
	"fmt"
	"os"
	"strings"

	"github.com/quorate/quorate/image"
	"github.com/quorate/quorate/image/update"
)

// buildSDCard writes the SD card image for a Raspberry Pi to out, with bootFiles on its boot
// partition. If signer is set, it also writes a signed update file.
func buildSDCard(
	appliance *image.Appliance, board, out string, signer ed25519.PrivateKey, bootFiles []image.File,
) error {
	parts := "out/" + board
	if board != "rpi" || appliance.Arch != "arm64" {
		return fmt.Errorf("unsupported board %q with architecture %s. Use `-board rpi -arch arm64`. "+
			"Most other boards can boot the UEFI image", board, appliance.Arch)
	}
	if appliance.SecureBoot != nil {
		return fmt.Errorf("board %s does not support UEFI Secure Boot. Omit -secure-boot", board)
	}
	system, err := appliance.PiSystemImage(parts)
	if err != nil {
		return err
	}
	sdCard, err := appliance.SDCard(parts, system, bootFiles...)
	if err != nil {
		return err
	}
	if err := sdCard.Write(out); err != nil {
		return err
	}
	if err := writeSignedUpdate(out, system, signer); err != nil {
		return err
	}
	fmt.Printf("%s: disk image to write to an SD card (the system partition holds %.1f MB)\n",
		out, float64(len(system))/1e6)
	return nil
}

// writeSignedUpdate signs the system image and writes it as an update file next to the disk image
// out. It does nothing if signer is nil.
func writeSignedUpdate(out string, system []byte, signer ed25519.PrivateKey) error {
	if signer == nil {
		return nil
	}
	signed, err := update.Sign(system, signer)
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
