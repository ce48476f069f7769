package setup

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"rsc.io/qr"
)

// These escape sequences draw the QR code in white on black, whatever the default colors of the
// console are.
const (
	ansiWhiteOnBlack = "\x1b[1;37;40m"
	ansiReset        = "\x1b[0m"
)

// qrQuietZone is the width of the white border of a QR code, in modules (its square dots). ISO
// 18004 requires 4, but every reader works with 2, and the code has to fit on 25 lines.
const qrQuietZone = 2

const consoleColumns = 80

// renderSetupScreen returns the text for the consoles. It shows the URL, the setup code and the
// certificate fingerprint in plain ASCII, next to a QR code that opens the page with the setup code
// filled in.
func renderSetupScreen(url, code, fingerprint string) string {
	rows := renderQRCode(url + "/#" + code)
	where := url
	above := ""
	// A URL with an IPv6 address may not fit next to the QR code.
	if utf8.RuneCountInString(rows[0])+2+len(url) > consoleColumns {
		where = "at the address above"
		above = url + "\n"
	}
	text := []string{
		"", "Set up this witness with a browser", "",
		where, "Code: " + formatCode(code), "",
		"The browser will show a certificate", "warning. Continue only if the SHA-256", "fingerprint matches:", "",
	}
	for i := 0; i < len(fingerprint); i += 16 {
		part := fingerprint[i:min(i+16, len(fingerprint))]
		text = append(text, "  "+part[:4]+" "+part[4:8]+" "+part[8:12]+" "+part[12:])
	}
	var b strings.Builder
	b.WriteString("\n" + above)
	for i, row := range rows {
		line := ""
		if i < len(text) {
			line = text[i]
		}
		b.WriteString(ansiWhiteOnBlack + row + ansiReset + "  " + line + "\n")
	}
	return b.String()
}

// renderQRCode returns the lines of a QR code for a black background. Each character shows two
// modules, one above the other.
func renderQRCode(text string) []string {
	code, err := qr.Encode(text, qr.L)
	if err != nil {
		return []string{""} // Encode fails only for a text that is longer than any of our URLs.
	}
	white := func(x, y int) bool { return y < code.Size+qrQuietZone && !code.Black(x, y) }
	var out []string
	for y := -qrQuietZone; y < code.Size+qrQuietZone; y += 2 {
		var row strings.Builder
		for x := -qrQuietZone; x < code.Size+qrQuietZone; x++ {
			switch upper, lower := white(x, y), white(x, y+1); {
			case upper && lower:
				row.WriteRune('█')
			case upper:
				row.WriteRune('▀')
			case lower:
				row.WriteRune('▄')
			default:
				row.WriteRune(' ')
			}
		}
		out = append(out, row.String())
	}
	return out
}

// renderNoNetworkScreen returns the text that the consoles show while the machine has no address.
func renderNoNetworkScreen(interfaces []networkInterface) string {
	var b strings.Builder
	fmt.Fprint(&b, "\nThis witness cannot be set up with a browser yet because it has no network.\nIf all interfaces "+
		"below show \"no link\", connect a network cable.\n")
	for _, c := range interfaces {
		state := "no link"
		if c.HasLink {
			state = "link up, no address yet"
		}
		fmt.Fprintf(&b, "  %s  %s  %s\n", c.Name, c.MAC, state)
	}
	return b.String()
}
