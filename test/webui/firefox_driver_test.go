//go:build integration

package webui

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// nodeReference identifies a DOM node in BiDi commands.
type nodeReference struct {
	SharedID string `json:"sharedId"`
}

// remoteValue is a JavaScript value in a BiDi response. A primitive has a Value, an object has a
// Handle, and a DOM node also has a SharedID.
type remoteValue struct {
	Value            json.RawMessage
	Handle, SharedID string
}

// runScript sends script.evaluate or script.callFunction to a tab, and awaits the result.
func (f *firefox) runScript(tab, method string, params object) (remoteValue, error) {
	params["target"] = object{"context": tab}
	params["awaitPromise"] = true
	params["serializationOptions"] = object{"maxObjectDepth": 0}
	var r struct {
		Result           remoteValue
		ExceptionDetails *struct{ Text string }
	}
	if err := f.call(method, params, &r); err != nil {
		return remoteValue{}, err
	}
	if r.ExceptionDetails != nil {
		return remoteValue{}, errors.New(r.ExceptionDetails.Text)
	}
	return r.Result, nil
}

// callFunction calls a JavaScript function in the page with BiDi values as arguments. It decodes
// the result into out unless out is nil.
func (f *firefox) callFunction(function string, arguments []any, out any) error {
	result, err := f.runScript(f.pageTab, "script.callFunction", object{
		"functionDeclaration": "(...values) => JSON.stringify((" + function + ")(...values))",
		"arguments":           arguments,
	})
	if err != nil || out == nil {
		return err
	}
	var encoded string
	if err := json.Unmarshal(result.Value, &encoded); err != nil {
		return err
	}
	return json.Unmarshal([]byte(encoded), out)
}

// evaluateInWindow runs a privileged script, in which the variable tab is the browser element that
// shows the page under test.
func (f *firefox) evaluateInWindow(script string) error {
	_, err := f.runScript(f.privilegedTab, "script.evaluate", object{
		"expression": "{ const tab = browsingContext.topChromeWindow.gBrowser.selectedBrowser; " + script + " }",
	})
	return err
}

func (f *firefox) navigate(address string) error {
	return f.call("browsingContext.navigate", object{"context": f.pageTab, "url": address, "wait": "interactive"}, nil)
}

func (f *firefox) evaluate(script string, out any) error {
	result, err := f.runScript(f.pageTab, "script.evaluate", object{"expression": script, "resultOwnership": "root"})
	if err != nil || out == nil {
		return err
	}
	if result.Handle == "" {
		return json.Unmarshal(result.Value, out)
	}
	// BiDi has its own encoding for arrays and objects, so the page converts them to JSON instead.
	return f.callFunction("value => value", []any{object{"handle": result.Handle}}, out)
}

func (f *firefox) resizeWindow(width, height int) error {
	return f.call("browsingContext.setViewport",
		object{"context": f.pageTab, "viewport": object{"width": width, "height": height}}, nil)
}

// emulateMedia sets the same overrides as the developer tools of Firefox, because Firefox 140 has
// no BiDi command for them. The overrides reach the process of the page asynchronously.
func (f *firefox) emulateMedia(media, colorScheme string) error {
	if media == "print" {
		colorScheme = "light" // Firefox always prints with the light color scheme.
	}
	err := f.evaluateInWindow(fmt.Sprintf(
		"tab.browsingContext.mediumOverride = %q; tab.browsingContext.prefersColorSchemeOverride = %q",
		media, colorScheme))
	if err != nil {
		return err
	}
	return f.evaluate(fmt.Sprintf(`(async () => {
		while (!matchMedia('%s and (prefers-color-scheme: %s)').matches) await new Promise(requestAnimationFrame)
	})()`, media, colorScheme), nil)
}

func (f *firefox) takeScreenshot(whole bool) ([]byte, error) {
	origin := "viewport"
	if whole {
		origin = "document"
	}
	var r struct{ Data []byte }
	err := f.call("browsingContext.captureScreenshot", object{"context": f.pageTab, "origin": origin}, &r)
	return r.Data, err
}

// accessibleNamesScript returns the accessible name of each element, or null for an element that is
// hidden or behind a modal dialog. BiDi can compare a whole name, but cannot return a name or
// search for a part of it. The script therefore implements the common cases of
// https://www.w3.org/TR/accname/.
const accessibleNamesScript = `(...elements) => {
	const modal = document.querySelector(':modal')
	const isExposed = e => e.checkVisibility({visibilityProperty: true}) &&
		!e.closest('[inert], [aria-hidden=true]') && (!modal || modal.contains(e))
	const textOf = node => {
		if (node instanceof Text) return node.data
		if (!(node instanceof Element) || node.ariaHidden == 'true') return ''
		const display = getComputedStyle(node).display
		if (display == 'none') return ''
		const text = node.ariaLabel || node.alt || [...node.childNodes].map(textOf).join('')
		return display == 'inline' ? text : ' ' + text + ' '
	}
	const namedByContent = 'a, button, summary, option, h1, h2, h3, h4, h5, h6, tr, th, td, ' +
		'[role=button], [role=link], [role=tab], [role=menuitem], [role=option], [role=heading]'
	const nameOf = e => {
		const labelledBy = e.getAttribute('aria-labelledby')?.split(' ').map(id => document.getElementById(id))
		const labels = [...e.labels ?? e.querySelectorAll(':scope > :is(caption, legend, title)')]
		const candidates = [
			labelledBy?.map(textOf).join(' '), e.ariaLabel, labels.map(textOf).join(' '), e.alt,
			e.matches(namedByContent) ? textOf(e) : '', e.getAttribute('title'), e.placeholder,
		]
		return candidates.map(text => text?.replace(/[ \t\n]+/g, ' ').trim()).find(Boolean) ?? ''
	}
	return elements.map(e => isExposed(e) ? nameOf(e) : null)
}`

// locateNodes returns the nodes with a role, among the start nodes and their descendants. Without
// start nodes, it searches the whole page.
func (f *firefox) locateNodes(role string, startNodes ...nodeReference) ([]nodeReference, error) {
	params := object{"context": f.pageTab, "locator": object{"type": "accessibility", "value": object{"role": role}}}
	if role == summaryRole {
		// Firefox reports no role for a summary element. Unlike a CSS locator, this XPath
		// expression can also match a start node.
		params["locator"] = object{"type": "xpath", "value": "descendant-or-self::summary"}
	}
	if len(startNodes) > 0 {
		params["startNodes"] = startNodes
	}
	var r struct{ Nodes []nodeReference }
	err := f.call("browsingContext.locateNodes", params, &r)
	if role != "textbox" || err != nil {
		return r.Nodes, err
	}
	// Unlike Chromium, Firefox 140 does not give a password field the role textbox.
	var passwords struct{ Nodes []nodeReference }
	params["locator"] = object{"type": "xpath", "value": "descendant-or-self::input[@type='password']"}
	err = f.call("browsingContext.locateNodes", params, &passwords)
	return append(r.Nodes, passwords.Nodes...), err
}

// filterByName returns the nodes that a screen reader can find, and whose name contains name.
func (f *firefox) filterByName(nodes []nodeReference, name string) ([]element, error) {
	arguments := []any{}
	for _, node := range nodes {
		arguments = append(arguments, node)
	}
	var names []*string
	err := f.callFunction(accessibleNamesScript, arguments, &names)
	var found []element
	for i, fullName := range names {
		if fullName != nil && strings.Contains(*fullName, name) {
			found = append(found, element{name: *fullName, reference: nodes[i]})
		}
	}
	return found, err
}

func (f *firefox) findElements(role, name string) ([]element, error) {
	nodes, err := f.locateNodes(role)
	if err != nil {
		return nil, err
	}
	return f.filterByName(nodes, name)
}

func (f *firefox) hasFocus(role, name string) (bool, error) {
	result, err := f.runScript(f.pageTab, "script.evaluate", object{"expression": "document.activeElement"})
	if err != nil {
		return false, err
	}
	focused := nodeReference{result.SharedID}
	if named, err := f.filterByName([]nodeReference{focused}, name); len(named) == 0 {
		return false, err
	}
	nodes, err := f.locateNodes(role, focused)
	return slices.Contains(nodes, focused), err
}

// performActions performs a sequence of actions with the input source "key" or "pointer".
func (f *firefox) performActions(source string, actions ...object) error {
	sequence := object{"type": source, "id": source, "actions": actions}
	return f.call("input.performActions", object{"context": f.pageTab, "actions": []object{sequence}}, nil)
}

func (f *firefox) click(e element) error {
	const scroll = "e => e.scrollIntoView({block: 'center', inline: 'center', behavior: 'instant'})"
	if err := f.callFunction(scroll, []any{e.reference}, nil); err != nil {
		return err
	}
	return f.performActions("pointer",
		object{"type": "pointerMove", "x": 0, "y": 0, "origin": object{"type": "element", "element": e.reference}},
		object{"type": "pointerDown", "button": 0},
		object{"type": "pointerUp", "button": 0})
}

func (f *firefox) pressKey(name string) error {
	value := lookUpKey(name).webDriver
	err := f.performActions("key", object{"type": "keyDown", "value": value}, object{"type": "keyUp", "value": value})
	if err != nil || name != "Tab" {
		return err
	}
	return f.returnFocusToPage()
}

// returnFocusToPage makes the focus wrap around, as it does in Chromium. After the last element of
// the page, Tab moves the focus to the toolbar of Firefox. BiDi sends keys only to the page, so no
// key can bring the focus back.
func (f *firefox) returnFocusToPage() error {
	var hasLeft bool
	if err := f.evaluate("document.activeElement == document.body", &hasLeft); err != nil || !hasLeft {
		return err
	}
	if err := f.evaluateInWindow("tab.focus()"); err != nil {
		return err
	}
	// Firefox 140 starts the next Tab at the selection, and Firefox 153 at the element that last had the focus.
	return f.evaluate(`(async () => {
		while (!document.hasFocus()) await new Promise(requestAnimationFrame)
		const start = document.createElement('span'), container = document.querySelector('dialog[open]') ?? document.body
		start.tabIndex = -1
		container.prepend(start)
		start.focus({preventScroll: true})
		start.remove()
		getSelection().removeAllRanges()
	})()`, nil)
}

// typeText uses an editing command, because BiDi can only press keys, and no key types a control
// character.
func (f *firefox) typeText(text string) error {
	return f.callFunction("text => document.execCommand('insertText', false, text)",
		[]any{object{"type": "string", "value": text}}, nil)
}
