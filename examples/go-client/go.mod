module example.com/fence

go 1.27.0

require github.com/quorate/quorate v0.0.0

// Quorate is not published yet, so this points to the source tree.
replace github.com/quorate/quorate => ../..
