//go:build integration

package webui

import (
	"bytes"
	"context"
	"fmt"
	"image/png"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// defectivePage has every defect that the checks should find, except for repeated messages. The
// placeholder is the URL of another server.
const defectivePage = `<!doctype html><meta name=viewport content="width=device-width">
	<style>p {color: #bbb; width: 500px} button {outline: none}</style>
	<p style="top: 0">undefined</p><p>turned &#x202e;</p><img src="%s/far"><input aria-label="Word">
	<a href="#x" tabindex="-1">skipped</a>
	<button onclick="console.error('logged');
		document.body.append('pressed ' + document.querySelector('input').value); missing()">Press</button>`

// repetitivePage repeats several sentences. Only those that start with "Reported" are defects.
const repetitivePage = `<!doctype html>
	<p>Reported because this sentence is in <b>two</b> paragraphs. Seven words are not enough to count.</p>
	<p>Seven words are not enough to count. Warning: Reported because this sentence is in two paragraphs.</p>
	<p>This sentence is repeated only where it is hidden.</p>
	<p hidden>This sentence is repeated only where it is hidden.</p>
	<details><summary>More</summary>This sentence is repeated only where it is hidden.</details>
	<p>Reported because a table cell repeats this whole paragraph.</p>
	<table>
		<tr><td>Each row of a table may contain this sentence.
			<td>Reported because a table cell repeats this whole paragraph.
		<tr><td>Each row of a table may contain this sentence.
		<tr><td>Reported because one row contains this sentence twice.
			<td>Reported because one row contains this sentence twice.
	</table>
	<p>Run <code class=command>witnessctl fence confirm-off db1 --by me --reason off</code>
	<p>Run <code class=command>witnessctl fence confirm-off db1 --by me --reason off</code>`

// correctPage has no defects, and contains the kinds of controls that tests operate.
const correctPage = `<!doctype html><html lang=en>
	<meta name=viewport content="width=device-width"><title>Controls</title>
	<style>
		:root {color-scheme: light dark; background: Canvas}
		:focus-visible {outline: 2px solid}
		main > :not(dialog), nav a {display: block; margin: 24px 0}
	</style>
	<nav aria-label=Main><a href="#first">First <b>link</b></a></nav>
	<main>
		<h1>Controls</h1>
		<label>Your name <input></label>
		<label>Type <select><option>A<option>TXT</select></label>
		<details><summary>More details</summary>Expanded <button>Inside</button></details>
		<button onclick="document.querySelector('dialog').showModal()">Open dialog</button>
		<dialog aria-label=Question><label>Reason <input></label><button>Confirm</button></dialog>
	</main>`

// TestChecksCanFail runs the checks on pages that have every defect that they should find, and on a
// page without defects. It uses both browsers even in the short test run.
func TestChecksCanFail(t *testing.T) {
	t.Parallel()
	otherServer := httptest.NewServer(http.NotFoundHandler())
	defer otherServer.Close()
	pages := map[string]string{
		"/defective":  fmt.Sprintf(defectivePage, otherServer.URL),
		"/repetitive": repetitivePage,
		"/correct":    correctPage,
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", "style-src-attr 'none'")
		w.Header().Set("Content-Type", "text/html; charset=utf-8")
		switch r.URL.Path {
		case "/forbidden":
			w.WriteHeader(http.StatusForbidden)
		case "/stream":
			w.Header().Set("Content-Type", "text/event-stream")
			fmt.Fprint(w, "data: first\n\n")
			_ = http.NewResponseController(w).Flush() // Without the event, the test times out.
			<-r.Context().Done()
		case "/broken":
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, pages[r.URL.Path])
	}))
	defer server.Close()
	test := func(b *browser) {
		b.open(server.URL + "/correct")
		testControls(b.t, b)
		testViewports(b.t, b)
		// A stream that the page closes, or that ends with a navigation, is not a problem.
		const openStream = "new Promise(resolve => (window.stream = new EventSource('/stream')).onmessage = resolve)"
		must.NoError(b.t, b.evaluate(openStream+".then(() => stream.close())", nil))
		must.NoError(b.t, b.evaluate(openStream, nil))
		b.open(server.URL + "/repetitive")
		testRepeatedMessages(b.t, b)
		must.Equal(b.t, strings.Join(b.takeProblems(), "\n"), "")
		b.open(server.URL + "/defective")
		testDefects(b.t, b)
		testProblemRecording(b.t, b, otherServer.URL)
	}
	t.Run("chromium", func(t *testing.T) { test(startBrowser(t, lab.LocalHost(t), profile{})) })
	t.Run("firefox", func(t *testing.T) { test(startFirefox(t, lab.LocalHost(t))) })
}

// testControls operates the controls of correctPage.
func testControls(t *testing.T, b *browser) {
	b.waitForElement("navigation", "Main")
	b.waitForElement("heading", "Controls")
	must.Equal(t, len(b.findAll("button", "Inside")), 0, "the button is in a collapsed section")
	b.activateElement(summaryRole, "More")
	b.waitForElement("button", "Inside")
	b.click(summaryRole, "details")
	b.waitUntilGone("Expanded")

	// The field precedes the focused element, so the focus must wrap around at the end of the page.
	b.fillField("Your name", hostileText("name"))
	b.pressKeys("x", "y", "Backspace", "Tab", "ArrowDown")
	must.Equal(t, mustEval[string](b, "document.querySelector('input').value"), hostileText("name")+"x")
	b.tabTo("combobox", "Type")
	must.Equal(t, mustEval[string](b, "document.activeElement.value"), "TXT")
	b.activateElement("link", "First link")
	must.Equal(t, mustEval[string](b, "location.hash"), "#first")

	b.activateElement("button", "Open dialog")
	b.tabTo("button", "Confirm")
	b.tabTo("textbox", "Reason")
	must.Equal(t, len(b.findAll("button", "Open dialog")), 0, "the button is behind the dialog")
	must.Equal(t, len(b.findAll(summaryRole, "More")), 0, "the summary is behind the dialog")
	b.reportProblems(b.findKeyboardProblems())
	b.pressKeys("Escape")
	b.waitUntilGone("Confirm")
	b.inspectScreen("correct")
}

// testViewports checks that the page and its screenshot follow the viewport.
func testViewports(t *testing.T, b *browser) {
	for _, v := range []viewport{phoneViewport, printViewport, desktopViewport} {
		b.setViewport(v)
		if v.media == "print" && !b.isChromium() {
			v.colorScheme = "light" // Firefox always prints with the light color scheme.
		}
		query := fmt.Sprintf("%s and (width: %dpx) and (prefers-color-scheme: %s)", v.media, v.width, v.colorScheme)
		must.Equal(t, mustEval[bool](b, fmt.Sprintf("matchMedia(%q).matches", query)), true, query)
		screenshot := must.Get(b.takeScreenshot(false))(t)
		must.Equal(t, must.Get(png.DecodeConfig(bytes.NewReader(screenshot)))(t).Width, v.width)
	}
}

func testRepeatedMessages(t *testing.T, b *browser) {
	b.waitForText("witnessctl")
	must.Equal(t, strings.Join(b.findRepeatedMessages(), "\n"),
		"repeated: Reported because this sentence is in two paragraphs\n"+
			"repeated: Reported because a table cell repeats this whole paragraph\n"+
			"repeated: Reported because one row contains this sentence twice")
	b.click(summaryRole, "More")
	must.Contain(t, strings.Join(b.findRepeatedMessages(), "\n"), "only where it is hidden")
}

// testDefects runs the checks of inspectScreen on defectivePage.
func testDefects(t *testing.T, b *browser) {
	b.fillField("Word", "twice")
	b.pressKeys("Tab")
	must.Contain(t, strings.Join(b.findInvisibleFocus(), ""), "cannot be seen at <button")
	b.pressKeys("Enter")
	b.click("button", "Press")
	b.waitForText("pressed twicepressed twice")
	must.Contain(t, strings.Join(b.runAxe(), "\n"), "color-contrast", "image-alt", "landmark-one-main")
	must.Contain(t, strings.Join(b.findGarbledText(), "\n"), "undefined", "turned", "has become markup: <img")
	must.Contain(t, strings.Join(b.findKeyboardProblems(), "\n"), "cannot be seen at <button", "does not lead to <a")
	b.setViewport(phoneViewport)
	must.Contain(t, strings.Join(b.findHorizontalOverflow(phoneViewport.width), ""), "sideways, by <p")
}

// testProblemRecording checks the problems that defectivePage has caused in testDefects, and causes
// those that remain.
func testProblemRecording(t *testing.T, b *browser, otherServer string) {
	must.NoError(t, b.evaluate(`fetch('/forbidden'); fetch('/broken'); new EventSource('/forbidden'); null`, nil))
	var problems []string
	// The browsers report some problems with a delay.
	lab.WaitText(t, lab.DefaultTimeout, func(context.Context) (string, error) {
		problems = append(problems, b.takeProblems()...)
		return strings.Join(problems, "\n"), nil
	}, "Content Security Policy", "a request to "+otherServer+"/far", "logged", "missing is not defined",
		"status of 403", "net::ERR_", "TypeError")
	b.tolerateProblem(".") // Further reports of the same defects may still arrive.
}
