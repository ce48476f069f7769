// Command witnessctl is the command-line client for the Quorate witnesses.
package main

import "github.com/quorate/quorate/cmd/witnessctl/cli"

// version is set by the build.
var version = "dev"

func main() { cli.Main(version) }
