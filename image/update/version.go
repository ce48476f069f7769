package update

import (
	"cmp"
	"strings"
)

const timeFormat = "20060102150405"

// NormalizeVersion converts a version from image/version.sh to the form that the image uses
// everywhere. That form sorts correctly by the [Version Format Specification], which the boot
// loader and [IsNewer] follow.
//
// The timestamp after the plus sign comes first: v0.2.0-5-gabcdef1+20261225101440 becomes
// 20261225101440. That is greater than any tag or short hash of a version without a timestamp, so a
// machine that runs such a version also treats it as newer. Only a release keeps its name, as in
// 20261225101440-0.2.0, because one commit can be tagged as two releases. Other versions lose their
// name, because file names on FAT should be short. The tag v0.2.0-rc1 becomes 0.2.0~rc1, which
// sorts before 0.2.0.
//
// [Version Format Specification]:
// https://uapi-group.org/specifications/specs/version_format_specification/
func NormalizeVersion(version string) string {
	version = strings.TrimPrefix(version, "v")
	if plus := strings.LastIndexByte(version, '+'); plus >= 0 && len(version)-plus > len(timeFormat) {
		name, timestamp := version[:plus], version[plus+1:]
		if !isReleaseTag(name) {
			return timestamp
		}
		return timestamp + "-" + NormalizeVersion(name)
	}
	release, suffix, hasSuffix := strings.Cut(version, "-")
	startsWithLetter := suffix != "" && isLetter(suffix[0])
	if hasSuffix && suffix != "dirty" && startsWithLetter {
		return release + "~" + suffix
	}
	return version
}

// isReleaseTag reports whether name, the output of `git describe` without the leading v, is exactly
// the tag of a release. It is false for a commit hash, for a later commit and for a modified tree.
func isReleaseTag(name string) bool {
	if !strings.Contains(name, ".") || !isDigit(name[0]) || strings.ContainsAny(name, "+/") {
		return false
	}
	return !strings.Contains(name, "-g") && !strings.HasSuffix(name, "-dirty")
}

// IsNewer reports whether version a is newer than b. It ignores commit hashes: without a timestamp,
// 0.2.0-5-gabcdef1 counts as the fifth commit after 0.2.0, whichever commit that is.
func IsNewer(a, b string) bool {
	a, _, _ = strings.Cut(NormalizeVersion(a), "-g")
	b, _, _ = strings.Cut(NormalizeVersion(b), "-g")
	return compareVersions(a, b) > 0
}

// compareVersions compares two versions by the UAPI Version Format Specification. It returns -1 if
// a is older than b, 0 if they are equal, and 1 if a is newer. Each iteration consumes the
// separators and then one run of digits or letters from both versions.
func compareVersions(a, b string) int {
	for {
		a, b = strings.TrimLeftFunc(a, isIgnored), strings.TrimLeftFunc(b, isIgnored)
		// Each separator sorts before those that follow it in this list. "" stands for the end of a
		// version.
		for _, separator := range []string{"~", "", "-", "^", "."} {
			if separator == "" {
				if a == "" || b == "" {
					return cmp.Compare(len(a), len(b))
				}
				continue
			}
			restA, aHasSeparator := strings.CutPrefix(a, separator)
			restB, bHasSeparator := strings.CutPrefix(b, separator)
			if aHasSeparator != bHasSeparator {
				if aHasSeparator {
					return -1
				}
				return 1
			}
			a, b = restA, restB
		}

		isNumeric := startsWithDigit(a) || startsWithDigit(b)
		isPartChar := isLetter
		if isNumeric {
			isPartChar = isDigit
		}
		var partA, partB string
		partA, a = cutLeading(a, isPartChar)
		partB, b = cutLeading(b, isPartChar)
		if isNumeric {
			// A number is newer than a run of letters.
			if (partA == "") != (partB == "") {
				return cmp.Compare(len(partA), len(partB))
			}
			// Numbers can have any length, so they are compared by length first and then as text.
			partA, partB = strings.TrimLeft(partA, "0"), strings.TrimLeft(partB, "0")
			if c := cmp.Compare(len(partA), len(partB)); c != 0 {
				return c
			}
		}
		if c := strings.Compare(partA, partB); c != 0 {
			return c
		}
	}
}

// cutLeading splits s after the longest prefix in which all bytes satisfy matches.
func cutLeading(s string, matches func(byte) bool) (head, rest string) {
	n := 0
	for n < len(s) && matches(s[n]) {
		n++
	}
	return s[:n], s[n:]
}

func startsWithDigit(s string) bool { return s != "" && isDigit(s[0]) }
func isDigit(c byte) bool           { return '0' <= c && c <= '9' }
func isLetter(c byte) bool          { return 'a' <= c|0x20 && c|0x20 <= 'z' }

// isIgnored reports whether r is a character that is not valid in a version. The comparison skips
// such characters.
func isIgnored(r rune) bool {
	if r > 0x7f {
		return true
	}
	return !isDigit(byte(r)) && !isLetter(byte(r)) && !strings.ContainsRune("~-^.", r)
}
