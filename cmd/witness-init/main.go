//go:build linux

// Command witness-init is the init process of the appliance. Package image/pid1 implements it.
package main

import "github.com/quorate/quorate/image/pid1"

// version and built are set by the build.
var version, built = "dev", "0"

func main() { pid1.Main(version, built) }
