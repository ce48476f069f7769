// Package dns tests Quorate's DNS server with other DNS software, and compares its speed with
// Debian's NSD, Knot and gdnsd. All servers are measured in one run, with the same zone and on one
// core.
package dns
