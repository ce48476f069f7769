// Command witnessctl asks and commands the witnesses of Quorate.
package main

import "github.com/quorate/quorate/cmd/witnessctl/cli"

// version is set by the build.
var version = "dev"

func main() { cli.Main(version) }
