package cli

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/quorate/quorate/internal/escape"
	"github.com/quorate/quorate/internal/usererror"
)

// table is a table in the style of patronictl.
type table struct {
	head []string
	rows [][]string
	// defaultCols limits the width if the output is not a terminal. With 0, only cells are limited.
	defaultCols int
	// endsWithMessage is set if the last column holds a message, which is then wrapped so that the
	// row fits into [usererror.Width] if the other columns allow it.
	endsWithMessage bool
}

// add appends a row. It escapes the cells, so that their text cannot break the table.
func (t *table) add(cells ...string) { t.rows = append(t.rows, mapSlice(cells, escape.TableCell)) }

// write prints the table. On a terminal, it narrows columns and wraps their cells to fit the width.
// If that is impossible, it prints each row as a list.
func (t *table) write(w io.Writer) {
	cols := t.defaultCols
	if p, ok := w.(*outputBuffer); ok && p.cols > 0 {
		cols = p.cols
	}
	rows := t.rows
	if cols == 0 {
		rows = t.breakLastColumn()
	}
	width, minWidth := t.measureColumns(rows)
	if cols > 0 {
		if width = fitColumns(width, minWidth, cols); width == nil {
			t.writeAsList(w)
			return
		}
	}
	writeRow := func(row []string) {
		cells, height := make([][]string, len(row)), 1
		for i, cell := range row {
			cells[i] = wrapText(cell, max(width[i], 1))
			height = max(height, len(cells[i]))
		}
		for n := range height {
			for i := range cells {
				cell := ""
				if n < len(cells[i]) {
					cell = cells[i][n]
				}
				fmt.Fprintf(w, "| %s%s ", cell, strings.Repeat(" ", width[i]-utf8.RuneCountInString(cell)))
			}
			fmt.Fprintln(w, "|")
		}
	}
	writeBorder := func() {
		for _, n := range width {
			fmt.Fprint(w, "+"+strings.Repeat("-", n+2))
		}
		fmt.Fprintln(w, "+")
	}
	writeBorder()
	writeRow(t.head)
	writeBorder()
	for _, row := range rows {
		writeRow(row)
	}
	if len(t.rows) > 0 {
		writeBorder()
	}
}

// measureColumns returns the width that each column needs, and the width below which it must not be
// narrowed. A column is wider than [usererror.Width] only if one of its words is.
func (t *table) measureColumns(rows [][]string) (width, minWidth []int) {
	width, minWidth = make([]int, len(t.head)), make([]int, len(t.head))
	for _, row := range append([][]string{t.head}, rows...) {
		for i, cell := range row {
			width[i] = max(width[i], min(utf8.RuneCountInString(cell), usererror.Width))
			for _, word := range strings.Fields(cell) {
				width[i] = max(width[i], utf8.RuneCountInString(word))
				minWidth[i] = max(minWidth[i], min(utf8.RuneCountInString(word), minColumnWidth))
			}
		}
	}
	return width, minWidth
}

// minMessageWidth is the width, in characters, that a column of messages gets even if the row then
// exceeds [usererror.Width].
const minMessageWidth = 32

// breakLastColumn returns the rows of the table. A last cell that is too long continues in
// additional rows, whose other cells are empty.
func (t *table) breakLastColumn() (rows [][]string) {
	last, limit := len(t.head)-1, usererror.Width
	if t.endsWithMessage {
		width, _ := t.measureColumns(t.rows)
		limit -= len("|  |")
		for _, n := range width[:last] {
			limit -= n + len(" | ")
		}
		limit = max(limit, minMessageWidth)
	}
	for _, row := range t.rows {
		if len(row) <= last {
			rows = append(rows, row)
			continue
		}
		cells := slices.Clone(row[:last])
		for _, part := range usererror.Break(row[last], limit, 0) {
			rows = append(rows, append(cells, part))
			cells = make([]string, last)
		}
	}
	return rows
}

// minColumnWidth is the width, in characters, below which a column is not narrowed at the cost of
// splitting a word.
const minColumnWidth = 12

// writeAsList prints each row as a block of lines with a heading and a value. It is for a table
// that is too wide for the terminal.
func (t *table) writeAsList(w io.Writer) {
	labelWidth := 0
	for _, cell := range t.head {
		labelWidth = max(labelWidth, utf8.RuneCountInString(cell))
	}
	for i, row := range t.rows {
		if i > 0 {
			fmt.Fprintln(w)
		}
		for j, cell := range row {
			fmt.Fprintf(w, "%s%s  %s\n",
				t.head[j], strings.Repeat(" ", labelWidth-utf8.RuneCountInString(t.head[j])), cell)
		}
	}
}
