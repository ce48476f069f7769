// Command witness-bgp announces the routes of a witness to the routers. witnessd starts it when
// routers are configured. Package witness/routing/bgpproto defines the protocol.
package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/quorate/quorate/internal/usererror"
	"github.com/quorate/quorate/witness/routing/bgpproto"
	"github.com/quorate/quorate/witness/routing/hostnet"
	"github.com/quorate/quorate/witness/routing/speaker"
)

// version is set by the build.
var version = "dev"

const helpText = `witness-bgp announces service addresses and anycast DNS addresses to routers by BGP.
The witness starts this program when routers are configured. Install it in the same directory as witnessd.
To see the sessions, run 'witnessctl status'.

Flags:
  --version   Print the version
`

func main() {
	switch strings.Join(os.Args[1:], " ") {
	case bgpproto.ServeArgument:
		// If memory runs out, the kernel should kill this process before witnessd.
		_ = os.WriteFile("/proc/self/oom_score_adj", []byte("500"), 0)
		reports := os.Stdout
		os.Stdout = os.Stderr // Output of a library must not corrupt the reports.
		if err := speaker.Serve(os.Stdin, reports, version, &hostnet.Host{}); err != nil {
			fmt.Fprintln(os.Stderr, usererror.WrapSummaries(bgpproto.ProgramName+": "+err.Error()))
			os.Exit(1)
		}
	case "--version":
		fmt.Println(bgpproto.ProgramName, version)
	case "--help", "-h":
		fmt.Print(helpText)
	default:
		fmt.Fprint(os.Stderr, helpText)
		os.Exit(2)
	}
}
