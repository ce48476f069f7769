//go:build vmclients

// Command witness-vmfence runs the fence drivers for virtual machines and cloud instances. witnessd
// starts it when such a device is first used. Package fencing/vm/remote defines the protocol.
package main

import (
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	// The appliance and the container have no CA certificates. A system's own CAs take precedence.
	_ "golang.org/x/crypto/x509roots/fallback"

	"github.com/quorate/quorate/fencing/vm/remote"
	"github.com/quorate/quorate/internal/usererror"
)

// version is set by the build.
var version = "dev"

const helpText = `witness-vmfence runs the fence drivers for virtual machines and cloud instances.
The witness starts this program when it is needed. Install it in the same directory as witnessd.
To test a fence device, run 'witnessctl config validate -f FILE --online'.

Drivers: %s

Flags:
  --version   Print the version
`

func main() {
	switch strings.Join(os.Args[1:], " ") {
	case remote.ServeArgument:
		responses := os.Stdout
		os.Stdout = os.Stderr // Output of a client library must not corrupt the responses.
		if err := remote.Serve(os.Stdin, responses, version, drivers); err != nil {
			fmt.Fprintln(os.Stderr, usererror.WrapSummaries(remote.ProgramName+": "+err.Error()))
			os.Exit(1)
		}
	case "--version":
		fmt.Println(remote.ProgramName, version)
	case "--help", "-h":
		printHelp(os.Stdout)
	default:
		printHelp(os.Stderr)
		os.Exit(2)
	}
}

func printHelp(to *os.File) {
	fmt.Fprintf(to, helpText, strings.Join(slices.Sorted(maps.Keys(drivers)), ", "))
}
