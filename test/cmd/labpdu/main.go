// Command labpdu emulates the outlets of a power distribution unit. snmpd starts it through a
// pass_persist directive:
//
//	pass_persist .1.3.6.1.4.1.318.1.1.12.3 /path/labpdu -profile apc-rpdu -dir /tmp/pdu
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/quorate/quorate/fencing/simulated/snmppdu"
)

func main() {
	profile := flag.String("profile", "apc-rpdu", "PDU profile whose SNMP table is served")
	dir := flag.String("dir", "", "directory for the state and for the settings that a test changes")
	flag.Parse()
	handler, err := snmppdu.NewHandler(*profile, *dir)
	if err == nil {
		err = handler.Serve(os.Stdin, os.Stdout)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "labpdu:", err)
		os.Exit(1)
	}
}
