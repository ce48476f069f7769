//go:build integration

package webui

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"strings"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// open navigates to a URL, and allows the page to send requests to that server.
func (b *browser) open(address string) {
	b.t.Helper()
	u := must.Get(url.Parse(address))(b.t)
	b.tolerateProblem("^a request to " + regexp.QuoteMeta(u.Scheme+"://"+u.Host+"/"))
	if err := b.driver.navigate(address); err != nil {
		b.t.Fatalf("%s: %v", address, err)
	}
}

func (b *browser) resizeWindow(width, height int) {
	b.t.Helper()
	must.NoError(b.t, b.driver.resizeWindow(width, height))
}

// pageText returns all the text that the page currently shows.
func (b *browser) pageText(context.Context) (text string, err error) {
	err = b.evaluate("document.body.innerText", &text)
	return text, err
}

// waitForText waits until the page shows every string in wantText, and returns the text of the
// page.
func (b *browser) waitForText(wantText ...string) string {
	b.t.Helper()
	return lab.WaitText(b.t, lab.DefaultTimeout, b.pageText, wantText...)
}

// waitUntilGone waits until the page no longer shows text.
func (b *browser) waitUntilGone(text string) {
	b.t.Helper()
	lab.Wait(b.t, lab.DefaultTimeout, fmt.Sprintf("%q to go", text), func(ctx context.Context) error {
		shown, err := b.pageText(ctx)
		return lab.ErrorUnless(err == nil && !strings.Contains(shown, text), fmt.Sprint(shown, err))
	})
}

// summaryRole is Chromium's name for the role of a summary element, which has no role in ARIA.
// Tests use this name in both browsers.
const summaryRole = "DisclosureTriangle"

// element is an element of the page that a screen reader can find.
type element struct {
	name      string // name is the accessible name.
	reference any    // reference identifies the element in commands to the browser.
}

// findAll returns the elements that currently have the given role, such as "button", and a name
// that contains name.
func (b *browser) findAll(role, name string) []element {
	b.t.Helper()
	return lab.WaitValue(b.t, lab.DefaultTimeout, "a page", func(context.Context) ([]element, error) {
		return b.driver.findElements(role, name)
	})
}

// waitForElement waits until findAll returns an element, and returns the first one.
func (b *browser) waitForElement(role, name string) element {
	b.t.Helper()
	return lab.WaitValue(b.t, lab.DefaultTimeout, fmt.Sprintf("the %s %q", role, name),
		func(ctx context.Context) (element, error) {
			if found := b.findAll(role, name); len(found) > 0 {
				return found[0], nil
			}
			text, err := b.pageText(ctx)
			return element{}, fmt.Errorf("not in: %s %v", text, err)
		})
}

// click clicks the center of an element with the left mouse button.
func (b *browser) click(role, name string) {
	b.t.Helper()
	must.NoError(b.t, b.driver.click(b.waitForElement(role, name)))
}

// keyCodes describes a key to both browsers.
type keyCodes struct {
	windowsCode int    // windowsCode is the virtual key code, which Chromium requires.
	text        string // text is what the key types in Chromium.
	webDriver   string // webDriver is the character that represents the key in WebDriver.
}

var namedKeys = map[string]keyCodes{
	"Backspace":  {8, "", "\ue003"},
	"Tab":        {9, "", "\ue004"},
	"Enter":      {13, "\r", "\ue006"},
	"Escape":     {27, "", "\ue00c"},
	" ":          {32, " ", " "},
	"End":        {35, "", "\ue010"},
	"Home":       {36, "", "\ue011"},
	"ArrowLeft":  {37, "", "\ue012"},
	"ArrowUp":    {38, "", "\ue013"},
	"ArrowRight": {39, "", "\ue014"},
	"ArrowDown":  {40, "", "\ue015"},
}

// lookUpKey returns the codes for a name in namedKeys, or for a single character.
func lookUpKey(name string) keyCodes {
	if codes, ok := namedKeys[name]; ok {
		return codes
	}
	return keyCodes{text: name, webDriver: name}
}

// pressKeys presses and releases each key in turn. A key is a name in namedKeys, or a single
// character.
func (b *browser) pressKeys(keys ...string) {
	b.t.Helper()
	for _, key := range keys {
		must.NoError(b.t, b.driver.pressKey(key))
	}
}

// typeText inserts text into the focused field. The page receives an input event, but no key
// events.
func (b *browser) typeText(text string) {
	b.t.Helper()
	must.NoError(b.t, b.driver.typeText(text))
}

// tabTo presses Tab until the element has the focus, and checks that the focus is visible.
func (b *browser) tabTo(role, name string) {
	b.t.Helper()
	b.waitForElement(role, name)
	for range 300 {
		// The query fails if the page replaces the focused element at the same time.
		if isFocused, _ := b.driver.hasFocus(role, name); isFocused {
			b.reportProblems(b.findInvisibleFocus())
			return
		}
		b.pressKeys("Tab")
	}
	b.t.Fatalf("the key Tab does not lead to the %s %q", role, name)
}

// activateElement follows a link or presses a button with the keyboard. If the link opens another
// screen, it waits until that screen has replaced the current one. Otherwise, the next check could
// find its text on the old screen.
func (b *browser) activateElement(role, name string) {
	b.t.Helper()
	b.tabTo(role, name)
	opensScreen := mustEval[bool](b, `(({ hash, pathname }) =>
		!!hash && hash != location.hash && pathname == location.pathname)(document.activeElement)`)
	if !opensScreen {
		b.pressKeys("Enter")
		return
	}
	must.NoError(b.t, b.evaluate(`window.screenRendered =
		new Promise(r => addEventListener('hashchange', r, { once: true }))
		.then(() => new Promise(requestAnimationFrame)).then(() => new Promise(requestAnimationFrame)); null`, nil))
	b.pressKeys("Enter")
	must.NoError(b.t, b.evaluate("screenRendered", nil))
}

// fillField moves to a text field with the keyboard, and types text into it.
func (b *browser) fillField(name, text string) {
	b.t.Helper()
	b.tabTo("textbox", name)
	b.typeText(text)
}
