//go:build compat

package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/testing/wait"
)

// consolePage is the console in a real browser.
type consolePage struct {
	*browser
	address string
}

// openConsole opens the console. At the end of the test the page must have logged no error, and
// must have asked for nothing outside of its address.
func openConsole(t *testing.T, address string) consolePage {
	t.Helper()
	p := consolePage{openBrowser(t), address}
	p.show(address, 1400, "light")
	axe, err := os.ReadFile(filepath.Join(kafkaJars, "../../../checkers-node/node_modules/axe-core/axe.min.js"))
	if err != nil {
		t.Fatalf("%v: run test/compat/setup.sh browser first, or make console", err)
	}
	p.run(string(axe))
	t.Cleanup(func() {
		for _, method := range []string{"Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded"} {
			for _, e := range p.seen(method) {
				t.Errorf("%s: %s", method, e.Params)
			}
		}
		for _, e := range p.seen("Network.requestWillBeSent") {
			var sent struct{ Request struct{ URL string } }
			if json.Unmarshal(e.Params, &sent) != nil || (!strings.HasPrefix(sent.Request.URL, address) && !strings.HasPrefix(sent.Request.URL, "data:")) {
				t.Errorf("the page has asked for %q", sent.Request.URL)
			}
		}
	})
	return p
}

func (p consolePage) run(script string) {
	p.t.Helper()
	p.evaluate(script+"\n;true", new(bool))
}

func (p consolePage) visit(view string) { p.run(fmt.Sprintf("location.hash = %q", "#/"+view)) }

// element returns a script for the first element with a selector that contains a text.
func element(selector, text string) string {
	return fmt.Sprintf("[...document.querySelectorAll(%q)].find((e) => e.textContent.includes(%q))", selector, text)
}

// until waits until a script gives a true value.
func (p consolePage) until(script string) {
	p.t.Helper()
	wait.ForNoError(p.t, script, func() error {
		var shown string
		p.evaluate("("+script+") ? '' : 'the page shows: ' + document.body.innerText.slice(0, 1500)", &shown)
		if shown != "" {
			return fmt.Errorf("%s", shown)
		}
		return nil
	})
}

func (p consolePage) expect(selector, text string) {
	p.t.Helper()
	p.until(element(selector, text))
}

// press focuses a button or a link, and presses Enter. So the tests use the page by keyboard.
func (p consolePage) press(selector, text string) {
	p.t.Helper()
	p.until("(" + element(selector, text) + ")?.focus(), document.activeElement === " + element(selector, text))
	p.call("Input.dispatchKeyEvent", map[string]any{"type": "keyDown", "key": "Enter", "text": "\r", "windowsVirtualKeyCode": 13}, nil)
	p.call("Input.dispatchKeyEvent", map[string]any{"type": "keyUp", "key": "Enter", "windowsVirtualKeyCode": 13}, nil)
}

func (p consolePage) fill(selector, text string) {
	p.t.Helper()
	p.expect(selector, "")
	p.run(element(selector, "") + ".focus(); document.activeElement.select()")
	p.call("Input.insertText", map[string]any{"text": text}, nil)
}

// audit runs axe-core on a narrow dark page and a wide light one. Neither may scroll sideways.
func (p consolePage) audit(view string) {
	p.t.Helper()
	for _, look := range []struct {
		width  int
		scheme string
	}{{400, "dark"}, {1400, "light"}} {
		p.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": look.width, "height": 900, "deviceScaleFactor": 1, "mobile": false}, nil)
		p.call("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": look.scheme}, {"name": "prefers-reduced-motion", "value": "reduce"}}}, nil)
		p.until(fmt.Sprint("document.documentElement.scrollWidth <= ", look.width))
		var findings []string
		p.evaluate("axe.run({preload: false, resultTypes: ['violations']}).then((r) => r.violations.map((v) => `${v.id}: ${v.nodes[0].html.slice(0, 200)}: ${v.nodes[0].failureSummary}`))", &findings)
		for _, finding := range findings {
			p.t.Errorf("%s, %d pixels, %s: %s", view, look.width, look.scheme, finding)
		}
	}
}
