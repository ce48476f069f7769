// Package hw accesses the hardware that a witness runs on: the watchdog, LEDs, buttons, disk,
// clock, temperature sensors and power supply.
//
// All hardware is optional. Hardware that is missing or unknown to this package is reported as not
// present and never as an error, because a witness must be able to vote on any machine. Every
// reader takes the directory that holds sys, proc and dev as a [Root], so that tests can use copies
// of real boards.
//
// The package does not depend on the witness packages, so a daemon, an init program or a tool can
// use it alone.
package hw
