#!/usr/bin/env bash
# Fails if a program can call methods by name, as text/template and html/template do: the linker then keeps every exported
# method of every type, and witnessd grows by a third. The arguments are those of `go build`.
set -euo pipefail
# Such a function is marked in the linker's list of who keeps whom; the first one has caused the others.
"${GO:-go}" build -ldflags='-s -w -dumpdep' -o /dev/null "$@" 2>&1 | awk -F' -> ' '
	NF == 2 && !($2 in kept) { kept[$2] = $1 }
	NF == 2 && first == "" && $2 ~ /<ReflectMethod>/ { first = $2 }
	END {
		if (!("main.main" in kept)) { print "image/linker-check.sh: the program was not linked; see what go build says"; exit 1 }
		if (first == "") exit 0
		print "this calls methods by name, so that the linker keeps them all: do without the template or MethodByName"
		for (n = 0; first != "" && n < 20; n++) { print "\t" first; first = kept[first] }
		exit 1
	}' >&2
