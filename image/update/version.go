package update

import (
	"cmp"
	"strings"
)

const timeFormat = "20060102150405"

// NormalizeVersion returns a version as the image has it everywhere, for whoever compares by the
// [Version Format Specification]: the boot loader, and [Newer].
//
// The time that image/version.sh has put behind a plus comes first: v0.2.0-5-gabcdef1+20261225101440
// is 20261225101440, which is more than any tag or short hash of a version without a time, also
// for a machine that runs one. Only a release keeps its name, 20261225101440-0.2.0: one commit
// can be two of them, and names of files on FAT should be short. The tag v0.2.0-rc1 is 0.2.0~rc1,
// which comes before 0.2.0.
//
// [Version Format Specification]: https://uapi-group.org/specifications/specs/version_format_specification/
func NormalizeVersion(version string) string {
	version = strings.TrimPrefix(version, "v")
	if at := strings.LastIndexByte(version, '+'); at >= 0 && len(version)-at > len(timeFormat) {
		name, time := version[:at], version[at+1:]
		if !strings.Contains(name, ".") || !digit(name[0]) || strings.ContainsAny(name, "+/") || strings.Contains(name, "-g") || strings.HasSuffix(name, "-dirty") {
			return time
		}
		return time + "-" + NormalizeVersion(name)
	}
	release, rest, more := strings.Cut(version, "-")
	if more && rest != "dirty" && rest != "" && letter(rest[0]) {
		return release + "~" + rest
	}
	return version
}

// IsNewer says whether version a comes after b. Without a time, 0.2.0-5-gabcdef1
// is the fifth change after 0.2.0, whichever that is.
func IsNewer(a, b string) bool {
	a, _, _ = strings.Cut(NormalizeVersion(a), "-g")
	b, _, _ = strings.Cut(NormalizeVersion(b), "-g")
	return compare(a, b) > 0
}

// compare orders two versions by the Version Format Specification.
func compare(a, b string) int {
	for {
		a, b = strings.TrimLeftFunc(a, ignored), strings.TrimLeftFunc(b, ignored)
		for _, sign := range []string{"~", "", "-", "^", "."} { // each before everything that follows it here
			if sign == "" {
				if a == "" || b == "" {
					return cmp.Compare(len(a), len(b))
				}
				continue
			}
			x, isX := strings.CutPrefix(a, sign)
			y, isY := strings.CutPrefix(b, sign)
			if isX != isY {
				if isX {
					return -1
				}
				return 1
			}
			a, b = x, y
		}
		part := letter
		if a != "" && digit(a[0]) || b != "" && digit(b[0]) {
			part = digit
		}
		var x, y string
		x, a = lead(a, part)
		y, b = lead(b, part)
		if part('0') { // numbers of any length, and later than a word
			if (x == "") != (y == "") {
				return cmp.Compare(len(x), len(y))
			}
			x, y = strings.TrimLeft(x, "0"), strings.TrimLeft(y, "0")
			if c := cmp.Compare(len(x), len(y)); c != 0 {
				return c
			}
		}
		if c := strings.Compare(x, y); c != 0 {
			return c
		}
	}
}

// lead splits off the characters of a kind with which a text begins.
func lead(s string, kind func(byte) bool) (head, rest string) {
	n := 0
	for n < len(s) && kind(s[n]) {
		n++
	}
	return s[:n], s[n:]
}

func digit(c byte) bool  { return '0' <= c && c <= '9' }
func letter(c byte) bool { return 'a' <= c|0x20 && c|0x20 <= 'z' }

// ignored are characters that no version should have.
func ignored(r rune) bool {
	return r > 0x7f || !digit(byte(r)) && !letter(byte(r)) && !strings.ContainsRune("~-^.", r)
}
