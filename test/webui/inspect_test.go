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

var updateScreenshots = flag.Bool("update", false, "write the screenshots of README and docs")

// isFullRun is false in the short test run that CI uses.
var isFullRun = lab.IsFullRun()

// viewport is a window size in pixels, with a CSS media type and a color scheme.
type viewport struct {
	width, height      int
	media, colorScheme string
}

var (
	desktopViewport = viewport{1280, 800, "screen", "light"}
	docsViewport    = viewport{1280, 1100, "screen", "light"}
	tallViewport    = viewport{1200, 1600, "screen", "light"}
	phoneViewport   = viewport{360, 740, "screen", "dark"}
	// printViewport is as wide as an A4 page within its margins, and is printed from a browser in
	// dark mode.
	printViewport      = viewport{680, 1000, "print", "dark"}
	inspectedViewports = []viewport{
		phoneViewport,
		{1920, 1080, "screen", "light"},
		printViewport,
		{360, 740, "screen", "light"},
		{1920, 1080, "screen", "dark"},
	}
)

func (b *browser) setViewport(v viewport) {
	b.t.Helper()
	b.resizeWindow(v.width, v.height)
	must.NoError(b.t, b.driver.emulateMedia(v.media, v.colorScheme))
}

// visitScreen navigates to a screen without reloading the page. It waits until the screen has
// loaded its data and shows every string in wantText, and returns the text of the page.
func (b *browser) visitScreen(screen string, wantText ...string) string {
	b.t.Helper()
	must.NoError(b.t, b.evaluate(fmt.Sprintf(
		"location.hash = %q; new Promise(requestAnimationFrame).then(() => new Promise(requestAnimationFrame))", screen,
	), nil))
	b.waitUntilGone("Loading…")
	return b.waitForText(wantText...)
}

// inspectScreen runs all checks on the current screen, with every collapsed section expanded. The
// short test run covers each width and each color scheme once. A full run covers all viewports, and
// saves screenshots with the given name next to the logs. Chromium also saves a PDF.
func (b *browser) inspectScreen(name string) {
	b.t.Helper()
	b.waitUntilGone("Loading…")
	b.reportProblems(b.findKeyboardProblems())
	must.NoError(b.t, b.evaluate(
		"window.folded = document.querySelectorAll('details:not([open])'); folded.forEach(e => e.open = true)", nil,
	))
	b.reportProblems(b.findGarbledText())
	for i, v := range inspectedViewports {
		if i > 2 && !isFullRun {
			break
		}
		b.setViewport(v)
		b.reportProblems(b.findHorizontalOverflow(v.width))
		if v != printViewport || isFullRun {
			b.reportProblems(b.runAxe())
		}
		if isFullRun {
			screenshot := must.Get(b.takeScreenshot(true))(b.t)
			lab.WriteFile(b.t, b.screenshotDir, fmt.Sprintf("%s-%d-%s.png", name, v.width, v.colorScheme),
				string(screenshot))
		}
	}
	must.NoError(b.t, b.evaluate("folded.forEach(e => e.open = false)", nil))
	b.setViewport(printViewport)
	if isFullRun && b.isChromium() {
		var pdf struct{ Data []byte }
		b.mustCall("Page.printToPDF", object{"paperWidth": 8.27, "paperHeight": 11.69}, &pdf)
		lab.WriteFile(b.t, b.screenshotDir, name+".pdf", string(pdf.Data))
	}
	b.setViewport(desktopViewport)
}

// findHorizontalOverflow returns a finding if the page is wider than the window (WCAG 1.4.10). The
// caller passes the width, because a phone zooms out to fit the page, which changes innerWidth.
func (b *browser) findHorizontalOverflow(width int) []string {
	b.t.Helper()
	return mustEval[[]string](b,
		fmt.Sprintf(`(width => document.documentElement.scrollWidth <= width ? [] : ['it scrolls sideways, by ' +
		[...document.querySelectorAll('body *:not(svg *)')].findLast(e => e.getBoundingClientRect().right > width)?.outerHTML.slice(0, 200)])(%d)`,
			width))
}

// findGarbledText finds formatting mistakes such as "undefined" or "NaN", control characters that
// would reverse or hide text, and HTML elements that came from [hostileText].
func (b *browser) findGarbledText() []string {
	b.t.Helper()
	return mustEval[[]string](b, `[
		...(document.title + document.body.innerText + [...document.querySelectorAll('[aria-label], svg title')].map(e => e.ariaLabel ?? e.textContent))
			.match(/.{0,40}(\b(undefined|NaN|Infinity|object Object)\b|[a-z]\.\.\s|[\0-\x08\x0b-\x1f\x7f-\x9f\p{Bidi_Control}]).{0,40}/gu)?.map(text => 'garbled: ' + JSON.stringify(text)) ?? [],
		// Firefox omits bidirectional control characters from innerText.
		...document.body.textContent.match(/.{0,40}\p{Bidi_Control}.{0,40}/gu)?.map(text => 'reversed: ' + JSON.stringify(text)) ?? [],
		...[...document.querySelectorAll('body :is(i, img)')].map(e => 'text has become markup: ' + e.outerHTML.slice(0, 200)),
	]`)
}

// findRepeatedMessages returns a finding for each sentence of at least eight words that is visible
// more than once, also as a part of a longer sentence. Commands are ignored. Different rows of
// tables may repeat a sentence, as long as it does not appear outside of the tables.
func (b *browser) findRepeatedMessages() []string {
	b.t.Helper()
	return mustEval[[]string](b, `(() => {
		const sentences = []
		let text = ''
		const endBlock = block => {
			for (const part of text.replace(/\s+/g, ' ').split(/[.!?](?: |$)/)) {
				const sentence = part.trim(), words = sentence.split(' ').filter(word => /[\p{L}\d]/u.test(word))
				if (words.length >= 8) sentences.push({sentence, key: sentence.toLowerCase(), row: block.closest('tr')})
			}
			text = ''
		}
		const isCommand = e => e.matches('pre, .command') ||
			(e.matches('code') && e.textContent.trim() == e.parentElement.textContent.trim())
		const isVisible = (e, style) => {
			if (style.display == 'contents') return true
			const isForScreenReaders = style.position == 'absolute' && e.getBoundingClientRect().width <= 1
			return !isForScreenReaders && e.checkVisibility({visibilityProperty: true, opacityProperty: true})
		}
		const visit = (node, block) => {
			if (node instanceof Text) text += node.data
			if (!(node instanceof Element)) return
			const style = getComputedStyle(node)
			if (!isVisible(node, style)) return
			if (node.matches('br')) text += ' '
			const isBlock = !/^(inline|contents)/.test(style.display)
			if (isBlock) endBlock(block)
			const children = node.matches('details:not([open])') ? node.querySelectorAll(':scope > summary') : node.childNodes
			if (!isCommand(node)) children.forEach(child => visit(child, isBlock ? node : block))
			if (isBlock) endBlock(node)
		}
		visit(document.body, document.body)
		const areInDifferentRows = (a, b) => a.row && b.row && a.row != b.row
		const repeated = sentences.filter(a => sentences.some(b => a != b && !areInDifferentRows(a, b) && b.key.includes(a.key)))
		return [...new Set(repeated.map(a => 'repeated: ' + a.sentence))]
	})()`)
}

// findKeyboardProblems presses Tab to move through the page, or through the open dialog. It returns
// the interactive elements that never received the focus, or whose focus was invisible.
func (b *browser) findKeyboardProblems() (found []string) {
	b.t.Helper()
	const updateUnvisited = `(unvisited = unvisited.filter(e => e != document.activeElement && e.checkVisibility()))`
	remaining := mustEval[int](b,
		`window.unvisited = [...document.querySelectorAll((document.querySelector('dialog[open]') ? 'dialog ' : '') `+
			`+ ':is(a[href], button, input, select, summary)')];`+updateUnvisited+".length")
	for presses := 2*remaining + 10; presses > 0 && remaining > 0; presses-- {
		b.pressKeys("Tab")
		remaining = mustEval[int](b, updateUnvisited+".length")
		if mustEval[bool](b, "document.activeElement != document.body") {
			found = append(found, b.findInvisibleFocus()...)
		}
	}
	return append(slices.Compact(found),
		mustEval[[]string](b, "unvisited.map(e => 'Tab does not lead to ' + e.outerHTML.slice(0, 200))")...)
}

// saveDocsScreenshot writes page-NAME.png in docs/images if the flag -update is set. The image
// shows the page from its top, down to the height of the viewport at most.
// In Firefox, saveDocsScreenshot does nothing.
func (b *browser) saveDocsScreenshot(name string, v viewport) {
	b.t.Helper()
	if !*updateScreenshots || !b.isChromium() {
		return
	}
	b.setViewport(v)
	bottom := mustEval[int](b, "document.activeElement.blur(); scrollTo(0, "+
		"0); Math.ceil(document.querySelector('main').getBoundingClientRect().bottom)")
	b.resizeWindow(v.width, min(v.height, bottom))
	shot := must.Get(png.Decode(bytes.NewReader(must.Get(b.takeScreenshot(false))(b.t))))(b.t)
	var file bytes.Buffer
	must.NoError(b.t, (&png.Encoder{CompressionLevel: png.BestCompression}).Encode(&file, reduceColors(shot)))
	lab.WriteFile(b.t, filepath.Join(lab.ModuleRoot(b.t), "docs", "images"), "page-"+name+".png", file.String())
	b.setViewport(desktopViewport)
}

// reduceColors keeps the 256 most common colors of an image, which makes its file less than half as
// large.
func reduceColors(in image.Image) *image.Paletted {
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
