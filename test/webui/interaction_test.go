//go:build integration

package webui

import (
	"context"
	"fmt"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/test/lab"
	"github.com/quorate/quorate/test/must"
)

// open navigates to a URL, and allows the page to send requests to that server.
func (b *browser) open(address string) {
	b.t.Helper()
	u := must.Get(url.Parse(address))(b.t)
	b.tolerateProblem("^a request to " + regexp.QuoteMeta(u.Scheme+"://"+u.Host+"/"))
	var r struct{ ErrorText string }
	b.mustCall("Page.navigate", object{"url": address}, &r)
	if r.ErrorText != "" {
		b.t.Fatalf("%s: %s", address, r.ErrorText)
	}
}

func (b *browser) resizeWindow(width, height int) {
	b.t.Helper()
	b.mustCall("Emulation.setDeviceMetricsOverride",
		object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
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

// element is a node of the accessibility tree, which is what a screen reader gets.
type element struct {
	Role, Name struct{ Value string }
	Ignored    bool
	Node       int `json:"backendDOMNodeId"`
}

// matches reports whether a screen reader sees the element with the given role, and with a name
// that contains name.
func (e element) matches(role, name string) bool {
	return !e.Ignored && e.Role.Value == role && strings.Contains(e.Name.Value, name)
}

// queryAccessibility calls a method of the DevTools domain Accessibility for the DOM node that a
// JavaScript expression returns.
func (b *browser) queryAccessibility(method, expression string, params object) ([]element, error) {
	var r struct {
		Result struct{ ObjectID string }
		Nodes  []element
	}
	err := b.call("Runtime.evaluate", object{"expression": expression}, &r)
	if err == nil {
		params["objectId"] = r.Result.ObjectID
		err = b.call("Accessibility."+method, params, &r)
	}
	return r.Nodes, err
}

// findAll returns the elements that currently have the given role, such as "button", and a name
// that contains name.
func (b *browser) findAll(role, name string) []element {
	b.t.Helper()
	found := lab.WaitValue(b.t, lab.DefaultTimeout, "a page", func(context.Context) ([]element, error) {
		return b.queryAccessibility("queryAXTree", "document", object{"role": role})
	})
	return slices.DeleteFunc(found, func(e element) bool { return !e.matches(role, name) })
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
	var r struct{ Quads [][8]float64 }
	node := object{"backendNodeId": b.waitForElement(role, name).Node}
	b.mustCall("DOM.scrollIntoViewIfNeeded", node, nil)
	b.mustCall("DOM.getContentQuads", node, &r)
	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		q := r.Quads[0]
		b.mustCall("Input.dispatchMouseEvent",
			object{"type": kind, "x": (q[0] + q[4]) / 2, "y": (q[1] + q[5]) / 2, "button": "left", "clickCount": 1},
			nil)
	}
}

// pressKeys presses and releases each key in turn.
func (b *browser) pressKeys(keys ...string) {
	b.t.Helper()
	for _, key := range keys {
		code := map[string]int{"Tab": 9, "Enter": 13, "Escape": 27, " ": 32, "ArrowDown": 40}[key]
		text := map[string]string{"Enter": "\r", " ": " "}[key]
		b.mustCall("Input.dispatchKeyEvent",
			object{"type": "keyDown", "key": key, "windowsVirtualKeyCode": code, "text": text}, nil)
		b.mustCall("Input.dispatchKeyEvent", object{"type": "keyUp", "key": key, "windowsVirtualKeyCode": code}, nil)
	}
}

// tabTo presses Tab until the element has the focus, and checks that the focus is visible.
func (b *browser) tabTo(role, name string) {
	b.t.Helper()
	b.waitForElement(role, name)
	for range 300 {
		focused, _ := b.queryAccessibility("getPartialAXTree", "document.activeElement",
			object{"fetchRelatives": false})
		if len(focused) > 0 && focused[0].matches(role, name) {
			b.reportProblems(b.findInvisibleFocus())
			return
		}
		b.pressKeys("Tab")
	}
	b.t.Fatalf("the key Tab does not lead to the %s %q", role, name)
}

// activateElement follows a link or presses a button with the keyboard.
func (b *browser) activateElement(role, name string) {
	b.t.Helper()
	b.tabTo(role, name)
	b.pressKeys("Enter")
}

// fillField moves to a text field with the keyboard, and types text into it.
func (b *browser) fillField(name, text string) {
	b.t.Helper()
	b.tabTo("textbox", name)
	b.mustCall("Input.insertText", object{"text": text}, nil)
}
