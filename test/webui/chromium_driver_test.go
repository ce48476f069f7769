//go:build integration

package webui

import (
	"encoding/json"
	"errors"
	"strings"
)

func (c *chromium) navigate(address string) error {
	var r struct{ ErrorText string }
	if err := c.call("Page.navigate", object{"url": address}, &r); err != nil {
		return err
	}
	if r.ErrorText != "" {
		return errors.New(r.ErrorText)
	}
	return nil
}

func (c *chromium) evaluate(script string, out any) error {
	var r struct {
		Result           struct{ Value json.RawMessage }
		ExceptionDetails *struct{ Exception struct{ Description string } }
	}
	params := object{"expression": script, "awaitPromise": true, "returnByValue": out != nil}
	if err := c.call("Runtime.evaluate", params, &r); err != nil {
		return err
	}
	if r.ExceptionDetails != nil {
		return errors.New(r.ExceptionDetails.Exception.Description)
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(r.Result.Value, out)
}

func (c *chromium) resizeWindow(width, height int) error {
	return c.call("Emulation.setDeviceMetricsOverride",
		object{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}, nil)
}

func (c *chromium) emulateMedia(media, colorScheme string) error {
	return c.call("Emulation.setEmulatedMedia",
		object{"media": media, "features": []object{{"name": "prefers-color-scheme", "value": colorScheme}}}, nil)
}

func (c *chromium) takeScreenshot(whole bool) ([]byte, error) {
	var r struct{ Data []byte }
	err := c.call("Page.captureScreenshot", object{"captureBeyondViewport": whole}, &r)
	return r.Data, err
}

// accessibilityNode is a node of Chromium's accessibility tree, which is what a screen reader gets.
type accessibilityNode struct {
	Role, Name       struct{ Value string }
	Ignored          bool
	BackendDOMNodeID int
}

// matches reports whether a screen reader sees the node with the given role, and with a name that
// contains name.
func (n accessibilityNode) matches(role, name string) bool {
	return !n.Ignored && n.Role.Value == role && strings.Contains(n.Name.Value, name)
}

// queryAccessibility calls a method of the DevTools domain Accessibility for the DOM node that a
// JavaScript expression returns.
func (c *chromium) queryAccessibility(method, expression string, params object) ([]accessibilityNode, error) {
	var r struct {
		Result struct{ ObjectID string }
		Nodes  []accessibilityNode
	}
	err := c.call("Runtime.evaluate", object{"expression": expression}, &r)
	if err == nil {
		params["objectId"] = r.Result.ObjectID
		err = c.call("Accessibility."+method, params, &r)
	}
	return r.Nodes, err
}

func (c *chromium) findElements(role, name string) ([]element, error) {
	nodes, err := c.queryAccessibility("queryAXTree", "document", object{"role": role})
	var found []element
	for _, node := range nodes {
		if node.matches(role, name) {
			found = append(found, element{name: node.Name.Value, reference: node.BackendDOMNodeID})
		}
	}
	return found, err
}

func (c *chromium) hasFocus(role, name string) (bool, error) {
	nodes, err := c.queryAccessibility("getPartialAXTree", "document.activeElement", object{"fetchRelatives": false})
	return len(nodes) > 0 && nodes[0].matches(role, name), err
}

func (c *chromium) click(e element) error {
	node := object{"backendNodeId": e.reference}
	if err := c.call("DOM.scrollIntoViewIfNeeded", node, nil); err != nil {
		return err
	}
	var r struct{ Quads [][8]float64 }
	if err := c.call("DOM.getContentQuads", node, &r); err != nil {
		return err
	}
	q := r.Quads[0]
	for _, kind := range []string{"mousePressed", "mouseReleased"} {
		event := object{"type": kind, "x": (q[0] + q[4]) / 2, "y": (q[1] + q[5]) / 2, "button": "left", "clickCount": 1}
		if err := c.call("Input.dispatchMouseEvent", event, nil); err != nil {
			return err
		}
	}
	return nil
}

func (c *chromium) pressKey(name string) error {
	k := lookUpKey(name)
	down := object{"type": "keyDown", "key": name, "windowsVirtualKeyCode": k.windowsCode, "text": k.text}
	if err := c.call("Input.dispatchKeyEvent", down, nil); err != nil {
		return err
	}
	up := object{"type": "keyUp", "key": name, "windowsVirtualKeyCode": k.windowsCode}
	return c.call("Input.dispatchKeyEvent", up, nil)
}

func (c *chromium) typeText(text string) error {
	return c.call("Input.insertText", object{"text": text}, nil)
}
