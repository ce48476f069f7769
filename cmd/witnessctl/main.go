// Command witnessctl asks and commands the witnesses of Quorate.
package main

import "quorate/cmd/witnessctl/cli"

// version is set by the build.
var version = "dev"

func main() { cli.Main(version) }
