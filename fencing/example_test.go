package fencing_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/quorate/quorate/fencing"
	"github.com/quorate/quorate/fencing/redfish"
	"github.com/quorate/quorate/fencing/simulated"
)

// This example powers a host off through its BMC (baseboard management controller).
func Example() {
	// A simulated BMC on the loopback interface stands in for the hardware.
	bmc, err := simulated.New(simulated.Config{User: "admin", Password: "secret"})
	if err != nil {
		log.Fatal(err)
	}
	device, err := redfish.Open(map[string]string{
		"name":        "db1-bmc",
		"url":         bmc.URL(),
		"user":        "admin",
		"password":    "secret",
		"cert_sha256": bmc.Fingerprint(),
	})
	if err != nil {
		log.Fatal(err)
	}
	ctx, stopBMC := context.WithCancel(context.Background())
	defer stopBMC()
	go func() { _ = bmc.Run(ctx) }()

	// This host has one level. A second level, such as all outlets that feed the host, would be
	// tried if the BMC failed.
	host := fencing.Host{Name: "db1", Levels: []fencing.Level{{device}}}
	// The other fields of Timing keep their defaults.
	result := fencing.Off(ctx, host, fencing.Timing{ContactTimeout: 15 * time.Second})
	if result.Outcome != fencing.Confirmed {
		fmt.Println("treat db1 as running:", result.Reason)
		return
	}
	fmt.Printf("db1 is off (level %d, evidence %s)\n", result.Evidence.Level, result.Evidence.Kind)

	// Output: db1 is off (level 1, evidence observed-off)
}
