//go:build compat

package compat

import (
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"image"
	"image/png"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/testing/testfile"
)

var screenshots = flag.String("screenshots", "", "folder to keep the screenshots of the benchmark report in")

// cannedReport writes a page with stored results and returns its address.
func cannedReport(t *testing.T) string {
	t.Helper()
	var d report.Document
	read := func(name string, into any) {
		text, err := os.ReadFile(filepath.Join("..", "..", "bench", "report", "testdata", name))
		if err == nil {
			err = json.Unmarshal(text, into)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	c := new(trial.Comparison)
	s := new(trial.Swept)
	r := new(bench.Result)
	read("ab.json", c)
	read("sweep.json", s)
	read("run.json", r)
	d.Comparisons = []*trial.Comparison{c}
	d.Sweeps = []*trial.Swept{s}
	d.Results = []*bench.Result{r}
	var page bytes.Buffer
	if err := report.Page(&page, d); err != nil {
		t.Fatal(err)
	}
	path := testfile.Temp(t, "report.html", page.Bytes())
	return "file://" + path
}

// TestReportIsWholeWithoutScripts checks that the page shows the same contents without scripts.
func TestReportIsWholeWithoutScripts(t *testing.T) {
	address := cannedReport(t)
	b := openBrowser(t)
	count := func() (seen [3]int) {
		b.evaluate(`[[...document.querySelectorAll('svg.chart')].filter(c => c.getClientRects().length > 0).length,
			document.querySelectorAll('td').length, document.querySelectorAll('svg title').length]`, &seen)
		return seen
	}
	b.show(address, 1000, "light")
	with := count()
	b.call("Emulation.setScriptExecutionDisabled", map[string]any{"value": true}, nil)
	b.show(address, 1000, "light")
	without := count()
	// the script replaces the titles by its own tooltips
	if with[0] != without[0] || with[1] != without[1] || with[2] != 0 || without[2] < 100 {
		t.Errorf("charts, cells and titles: %v with scripts, %v without", with, without)
	}
	for _, c := range b.complaints(address) {
		t.Error(c)
	}
}

// TestReportInABrowser opens the benchmark report with the widths of a phone and a desktop, and
// with light and dark colours. The page must not log messages, throw exceptions, request anything
// or be wider than the window, and must show every chart once.
func TestReportInABrowser(t *testing.T) {
	address := cannedReport(t)
	b := openBrowser(t)
	for _, width := range []int{400, 1400} {
		pictures := map[string]image.Image{}
		for _, scheme := range []string{"light", "dark"} {
			b.show(address, width, scheme)
			var page struct {
				Wide, Height                                    int
				Charts, Shown, Toggles, Tables, Named, TooSmall int
				Outside                                         []string
			}
			b.evaluate(`(() => {
				const shown = e => e.getClientRects().length > 0, charts = [...document.querySelectorAll('svg.chart')];
				const texts = charts.filter(shown).flatMap(c => [...c.querySelectorAll('text')]);
				return {
					Wide: document.documentElement.scrollWidth, Height: document.documentElement.scrollHeight,
					Charts: document.querySelectorAll('figure').length, Shown: charts.filter(shown).length,
					Toggles: document.querySelectorAll('[role=button][aria-pressed]').length,
					Tables: document.querySelectorAll('table caption').length,
					Named: charts.filter(c => c.getAttribute('aria-label').length > 10).length === charts.length ? 1 : 0,
					Outside: texts.filter(x => x.getBoundingClientRect().left < -1 || x.getBoundingClientRect().right > innerWidth + 1).map(x => x.textContent),
					TooSmall: texts.filter(x => x.getBoundingClientRect().height < 12).length,
				};
			})()`, &page)
			switch {
			case page.Wide > width:
				t.Errorf("%d wide: the page is %d wide", width, page.Wide)
			case page.Charts < 5 || page.Shown != page.Charts:
				t.Errorf("%d wide: %d figures, %d charts shown", width, page.Charts, page.Shown)
			case page.Toggles == 0 || page.Tables < 3 || page.Named != 1:
				t.Errorf("%d wide: %d legends that can be pressed, %d tables with a caption, all charts with a name: %d", width, page.Toggles, page.Tables, page.Named)
			case len(page.Outside) > 0 || page.TooSmall > 0:
				t.Errorf("%d wide: texts that stand out at the side %q, %d that are too small", width, page.Outside, page.TooSmall)
			}
			for _, c := range b.complaints(address) {
				t.Errorf("%d wide, %s: %s", width, scheme, c)
			}
			shot := b.screenshot()
			if *screenshots != "" {
				testfile.Write(t, filepath.Join(*screenshots, fmt.Sprintf("report-%d-%s.png", width, scheme)), shot)
			}
			picture, err := png.Decode(bytes.NewReader(shot))
			if err != nil {
				t.Fatal(err)
			}
			if got := picture.Bounds().Size(); got.X != width || got.Y != page.Height {
				t.Errorf("a picture of %v, the page is %d x %d", got, page.Wide, page.Height)
			}
			pictures[scheme] = picture
		}
		var did struct {
			Tip     string
			Hidden  bool
			Pressed string
		}
		b.evaluate(`(() => {
			const shown = [...document.querySelectorAll('svg.chart')].filter(c => c.getClientRects().length > 0);
			const hit = shown.flatMap(c => [...c.querySelectorAll('.hit')])[0], key = shown.flatMap(c => [...c.querySelectorAll('.toggle')])[0];
			hit.dispatchEvent(new PointerEvent('pointermove', {clientX: 20, clientY: 20}));
			key.dispatchEvent(new KeyboardEvent('keydown', {key: 'Enter'}));
			const mark = key.ownerSVGElement.querySelector('.curve.s' + key.dataset.series + ':not(.key *)');
			return {Tip: document.getElementById('tip').textContent, Hidden: getComputedStyle(mark).display === 'none', Pressed: key.getAttribute('aria-pressed')};
		})()`, &did)
		if !strings.Contains(did.Tip, "second") || !strings.Contains(did.Tip, "longest pause") || !did.Hidden || did.Pressed != "false" {
			t.Errorf("%d wide: over a second stands %q; a legend that was pressed hides its line: %v, and says so: %q", width, did.Tip, did.Hidden, did.Pressed)
		}
		light, _, _, _ := pictures["light"].At(2, 2).RGBA()
		dark, _, _, _ := pictures["dark"].At(2, 2).RGBA()
		if light < 0xf000 || dark > 0x3000 {
			t.Errorf("%d wide: the background is %x in light and %x in dark", width, light, dark)
		}
	}
}
