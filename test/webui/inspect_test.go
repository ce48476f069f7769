//go:build integration

package webui

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"image"
	"image/color"
	"image/draw"
	"image/png"
	"maps"
	"path/filepath"
	"slices"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

var update = flag.Bool("update", false, "write the screenshots of README and docs")

// full is false in the sample of CI.
var full = lab.IsFullRun()

// view is one way to look at the page. Paper is as wide as A4 within its margins, and printed from a browser in the dark.
type view struct {
	width, height  int
	media, colours string
}

var (
	desk  = view{1280, 800, "screen", "light"}
	tall  = view{1200, 1600, "screen", "light"}
	phone = view{360, 740, "screen", "dark"}
	paper = view{680, 1000, "print", "dark"}
	views = []view{phone, {1920, 1080, "screen", "light"}, paper, {360, 740, "screen", "light"}, {1920, 1080, "screen", "dark"}}
)

func (b *browser) show(v view) {
	b.t.Helper()
	b.resize(v.width, v.height)
	b.do("Emulation.setEmulatedMedia", object{"media": v.media, "features": []object{{"name": "prefers-color-scheme", "value": v.colours}}}, nil)
}

// visit goes to a screen without loading the page again, and waits until it has all its answers and says this.
func (b *browser) visit(screen string, says ...string) string {
	b.t.Helper()
	must.NoError(b.t, b.evaluate(fmt.Sprintf("location.hash = %q; new Promise(requestAnimationFrame).then(() => new Promise(requestAnimationFrame))", screen), nil))
	b.waitGone("Loading…")
	return b.wait(says...)
}

// inspect puts the present screen through all checks, with everything unfolded. The sample has each width and each colour
// scheme once. In full, what was seen stays beside the logs.
func (b *browser) inspect(name string) {
	b.t.Helper()
	b.waitGone("Loading…")
	b.report(b.pastTheKeyboard())
	must.NoError(b.t, b.evaluate("window.folded = document.querySelectorAll('details:not([open])'); folded.forEach(e => e.open = true)", nil))
	b.report(b.garbled())
	for i, v := range views {
		if i > 2 && !full {
			break
		}
		b.show(v)
		b.report(b.sideways(v.width))
		if v != paper || full {
			b.report(b.axe())
		}
		if full {
			lab.WriteFile(b.t, b.screens, fmt.Sprintf("%s-%d-%s.png", name, v.width, v.colours), string(must.Get(b.screenshot(true))(b.t)))
		}
	}
	must.NoError(b.t, b.evaluate("folded.forEach(e => e.open = false)", nil))
	if b.show(paper); full {
		var pdf struct{ Data []byte }
		b.do("Page.printToPDF", object{"paperWidth": 8.27, "paperHeight": 11.69}, &pdf)
		lab.WriteFile(b.t, b.screens, name+".pdf", string(pdf.Data))
	}
	b.show(desk)
}

// sideways says if the page is wider than the window (WCAG 1.4.10). A phone would zoom out instead, so innerWidth does not tell.
func (b *browser) sideways(width int) []string {
	b.t.Helper()
	return js[[]string](b, fmt.Sprintf(`(width => document.documentElement.scrollWidth <= width ? [] : ['it scrolls sideways, by ' +
		[...document.querySelectorAll('body *:not(svg *)')].findLast(e => e.getBoundingClientRect().right > width)?.outerHTML.slice(0, 200)])(%d)`, width))
}

// garbled finds what a program has let slip into the text, what would turn text around or hide it, and the elements of [hostile].
func (b *browser) garbled() []string {
	b.t.Helper()
	return js[[]string](b, `[
		...(document.title + document.body.innerText + [...document.querySelectorAll('[aria-label], svg title')].map(e => e.ariaLabel ?? e.textContent))
			.match(/.{0,40}(\b(undefined|NaN|Infinity|object Object)\b|[a-z]\.\.\s|[\0-\x08\x0b-\x1f\x7f-\x9f\p{Bidi_Control}]).{0,40}/gu)?.map(text => 'garbled: ' + JSON.stringify(text)) ?? [],
		...[...document.querySelectorAll('body :is(i, img)')].map(e => 'text has become markup: ' + e.outerHTML.slice(0, 200)),
	]`)
}

// pastTheKeyboard presses Tab once around, and names what the mouse could use but the focus has not come to, or not visibly.
func (b *browser) pastTheKeyboard() (found []string) {
	b.t.Helper()
	const left = `(unvisited = unvisited.filter(e => e != document.activeElement && e.checkVisibility()))`
	n := js[int](b, `window.unvisited = [...document.querySelectorAll((document.querySelector('dialog[open]') ? 'dialog ' : '') + ':is(a[href], button, input, select, summary)')];`+left+".length")
	for presses := 2*n + 10; presses > 0 && n > 0; presses-- {
		b.press("Tab")
		if n = js[int](b, left+".length"); js[bool](b, "document.activeElement != document.body") {
			found = append(found, b.unseenFocus()...)
		}
	}
	return append(slices.Compact(found), js[[]string](b, "unvisited.map(e => 'Tab does not lead to ' + e.outerHTML.slice(0, 200))")...)
}

// picture writes page-NAME.png in docs/images if the flag -update says so: the page from its top, down to the height of the view.
func (b *browser) picture(name string, v view) {
	b.t.Helper()
	if !*update {
		return
	}
	b.show(v)
	bottom := js[int](b, "document.activeElement.blur(); scrollTo(0, 0); Math.ceil(document.querySelector('main').getBoundingClientRect().bottom)")
	b.resize(v.width, min(v.height, bottom))
	shot := must.Get(png.Decode(bytes.NewReader(must.Get(b.screenshot(false))(b.t))))(b.t)
	var file bytes.Buffer
	must.NoError(b.t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&file, paletted(shot)))
	lab.WriteFile(b.t, filepath.Join(lab.ModuleRoot(b.t), "docs", "images"), "page-"+name+".png", file.String())
	b.show(desk)
}

// paletted keeps the 256 commonest colours of a picture, which makes its file less than half as large.
func paletted(in image.Image) *image.Paletted {
	uses := map[color.Color]int{}
	for y := range in.Bounds().Dy() {
		for x := range in.Bounds().Dx() {
			uses[in.At(x, y)]++
		}
	}
	common := slices.SortedFunc(maps.Keys(uses), func(a, b color.Color) int { return cmp.Compare(uses[b], uses[a]) })
	out := image.NewPaletted(in.Bounds(), common[:min(256, len(common))])
	draw.Draw(out, in.Bounds(), in, image.Point{}, draw.Src)
	return out
}
