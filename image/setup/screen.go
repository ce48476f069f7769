package setup

import (
	"fmt"
	"strings"
	"unicode/utf8"

	"rsc.io/qr"
)

// The colours of a console: white on black, whatever its own are.
const (
	colours   = "\x1b[1;37;40m"
	noColours = "\x1b[0m"
)

// quiet is the white border of a QR code, in modules. ISO 18004 asks for 4; every
// reader does with 2, and the code has to fit on 25 lines.
const quiet = 2

const columns = 80

// screen is what the consoles show: everything in plain ASCII, and beside it a QR code
// that opens the page with the code filled in.
func screen(url, code, fingerprint string) string {
	rows, where, above := picture(url+"/#"+code), url, ""
	if utf8.RuneCountInString(rows[0])+2+len(url) > columns { // one of IPv6
		where, above = "at the address above", url+"\n"
	}
	text := []string{
		"", "Set up this witness with a browser", "",
		where, "Code: " + readable(code), "",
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
		b.WriteString(colours + row + noColours + "  " + line + "\n")
	}
	return b.String()
}

// picture draws a QR code for a black screen, two modules in each character.
func picture(text string) []string {
	code, err := qr.Encode(text, qr.L)
	if err != nil {
		return []string{""} // a URL is not that long
	}
	white := func(x, y int) bool { return y < code.Size+quiet && !code.Black(x, y) }
	var out []string
	for y := -quiet; y < code.Size+quiet; y += 2 {
		var row strings.Builder
		for x := -quiet; x < code.Size+quiet; x++ {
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

// noNetwork is shown while there is no address.
func noNetwork(cards []card) string {
	var b strings.Builder
	fmt.Fprint(&b, "\nThis witness cannot be set up with a browser yet because it has no network.\nConnect a network cable if no interface has a link. Network interfaces:\n")
	for _, c := range cards {
		state := "no link"
		if c.HasLink {
			state = "link up, no address yet"
		}
		fmt.Fprintf(&b, "  %s  %s  %s\n", c.Name, c.MAC, state)
	}
	return b.String()
}
