// Command mksbom lists the modules that are in Go programs, as CycloneDX.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/quorate/quorate/image"
)

func main() {
	version := flag.String("version", "dev", "version of the programs")
	flag.Usage = func() {
		fmt.Fprint(flag.CommandLine.Output(), "mksbom lists the modules that Go has linked into programs, as CycloneDX 1.6.\n\nExample:\n  mksbom -version v0.1.0 bin/witnessd bin/witnessctl > sbom.cdx.json\n\n")
		flag.PrintDefaults()
	}
	flag.Parse()
	if err := image.WriteSBOM(os.Stdout, *version, flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "mksbom:", err)
		os.Exit(1)
	}
}
