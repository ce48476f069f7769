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

// open goes to an address, and allows the page to ask that server.
func (b *browser) open(address string) {
	b.t.Helper()
	u := must.Get(url.Parse(address))(b.t)
	b.tolerate("^a request to " + regexp.QuoteMeta(u.Scheme+"://"+u.Host+"/"))
	var r struct{ ErrorText string }
	if b.do("Page.navigate", object{"url": address}, &r); r.ErrorText != "" {
		b.t.Fatalf("%s: %s", address, r.ErrorText)
	}
}

func (b *browser) resize(width, height int) {
	b.t.Helper()
	b.do("Emulation.setDeviceMetricsOverride", object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
}

// text is all that can be read on the page now.
func (b *browser) text(context.Context) (text string, err error) {
	err = b.evaluate("document.body.innerText", &text)
	return text, err
}

// wait waits until the page says all of this, and returns all that it says.
func (b *browser) wait(says ...string) string {
	b.t.Helper()
	return lab.WaitText(b.t, lab.DefaultTimeout, b.text, says...)
}

// waitGone waits until the page does not say this.
func (b *browser) waitGone(says string) {
	b.t.Helper()
	lab.Wait(b.t, lab.DefaultTimeout, fmt.Sprintf("%q to go", says), func(ctx context.Context) error {
		text, err := b.text(ctx)
		return lab.ErrorUnless(err == nil && !strings.Contains(text, says), fmt.Sprint(text, err))
	})
}

// element is something on the page as a screen reader is told of it.
type element struct {
	Role, Name struct{ Value string }
	Ignored    bool
	Node       int `json:"backendDOMNodeId"`
}

func (e element) is(role, name string) bool {
	return !e.Ignored && e.Role.Value == role && strings.Contains(e.Name.Value, name)
}

// ask puts a question of the domain Accessibility about the value of some JavaScript.
func (b *browser) ask(method, about string, params object) ([]element, error) {
	var r struct {
		Result struct{ ObjectID string }
		Nodes  []element
	}
	err := b.call("Runtime.evaluate", object{"expression": about}, &r)
	if err == nil {
		params["objectId"] = r.Result.ObjectID
		err = b.call("Accessibility."+method, params, &r)
	}
	return r.Nodes, err
}

// all returns what has a role now, such as "button", and this in its name.
func (b *browser) all(role, name string) []element {
	b.t.Helper()
	found := lab.WaitValue(b.t, lab.DefaultTimeout, "a page", func(context.Context) ([]element, error) {
		return b.ask("queryAXTree", "document", object{"role": role})
	})
	return slices.DeleteFunc(found, func(e element) bool { return !e.is(role, name) })
}

// find waits for the first such thing.
func (b *browser) find(role, name string) element {
	b.t.Helper()
	return lab.WaitValue(b.t, lab.DefaultTimeout, fmt.Sprintf("the %s %q", role, name), func(ctx context.Context) (element, error) {
		if found := b.all(role, name); len(found) > 0 {
			return found[0], nil
		}
		text, err := b.text(ctx)
		return element{}, fmt.Errorf("not in: %s %v", text, err)
	})
}

// click is one click of the mouse into the middle of something.
func (b *browser) click(role, name string) {
	b.t.Helper()
	var r struct{ Quads [][8]float64 }
	node := object{"backendNodeId": b.find(role, name).Node}
	b.do("DOM.scrollIntoViewIfNeeded", node, nil)
	b.do("DOM.getContentQuads", node, &r)
	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		q := r.Quads[0]
		b.do("Input.dispatchMouseEvent", object{"type": kind, "x": (q[0] + q[4]) / 2, "y": (q[1] + q[5]) / 2, "button": "left", "clickCount": 1}, nil)
	}
}

// press presses keys, one after the other.
func (b *browser) press(keys ...string) {
	b.t.Helper()
	for _, key := range keys {
		code := map[string]int{"Tab": 9, "Enter": 13, "Escape": 27, " ": 32, "ArrowDown": 40}[key]
		text := map[string]string{"Enter": "\r", " ": " "}[key]
		b.do("Input.dispatchKeyEvent", object{"type": "keyDown", "key": key, "windowsVirtualKeyCode": code, "text": text}, nil)
		b.do("Input.dispatchKeyEvent", object{"type": "keyUp", "key": key, "windowsVirtualKeyCode": code}, nil)
	}
}

// reach presses Tab until something has the focus, which has to be seen there.
func (b *browser) reach(role, name string) {
	b.t.Helper()
	b.find(role, name)
	for range 300 {
		if at, _ := b.ask("getPartialAXTree", "document.activeElement", object{"fetchRelatives": false}); len(at) > 0 && at[0].is(role, name) {
			b.report(b.unseenFocus())
			return
		}
		b.press("Tab")
	}
	b.t.Fatalf("the key Tab does not lead to the %s %q", role, name)
}

// use follows a link or presses a button, by keyboard.
func (b *browser) use(role, name string) {
	b.t.Helper()
	b.reach(role, name)
	b.press("Enter")
}

// fill goes to a field by keyboard, and types into it.
func (b *browser) fill(name, text string) {
	b.t.Helper()
	b.reach("textbox", name)
	b.do("Input.insertText", object{"text": text}, nil)
}
