package chart

import (
	"fmt"
	"strconv"
)

// Forest shows ratios with their confidence intervals on a logarithmic axis. The value 1, no
// difference, is marked. An interval that contains 1 gives no verdict.
type Forest struct {
	Rows        []ForestRow
	Left, Right string // meaning of ratios below and above 1
}

// ForestRow is one comparison.
type ForestRow struct {
	Name             string
	Ratio, Low, High float64
	Kind             string // good, bad, or open for no verdict
	Words            string // the verdict, or the reason why there is none
}

func (f Forest) draw(c *canvas) float64 {
	low, high := 0.8, 1.25
	for _, r := range f.Rows {
		low, high = min(low, max(r.Low, 1e-4)), max(high, min(r.High, 1e4))
	}
	label, tooltip := 190.0, 210.0
	height := 26.0
	if c.width < 620 {
		// The names are above the intervals.
		label = 0
		tooltip = 0
		height = 44
	}
	left, right := label+8, c.width-tooltip-8
	if tooltip == 0 {
		right = c.width - 8
	}
	c.text(left, c.top+11, "start", "quiet", "← "+f.Left)
	if tooltip == 0 {
		c.top += 16
		c.text(right, c.top+11, "end", "quiet", f.Right+" →")
	} else {
		c.text(right, c.top+11, "end", "quiet", f.Right+" →")
	}
	top := c.top + 20
	floor := top + height*float64(len(f.Rows)) + 4
	x := logarithmic(low, high, left, right, axisTimes)
	x.thin(44)
	// On a narrow page the texts are between the intervals, and no line may cross them.
	vertical := func(at float64, class string) {
		if label > 0 {
			c.line(at, top, at, floor, class)
			return
		}
		for i := range f.Rows {
			c.line(at, top+height*float64(i)+20, at, top+height*float64(i)+38, class)
		}
	}
	for _, t := range x.ticks {
		class := "grid"
		if t.label == "" {
			class = "faint"
		}
		vertical(x.at(t.value), class)
		c.text(x.at(t.value), floor+16, "middle", "quiet", t.label)
	}
	vertical(x.at(1), "mark")
	for i, r := range f.Rows {
		y := top + height*float64(i)
		words := fmt.Sprintf("%s [%s, %s]", times(r.Ratio), number(r.Low), number(r.High))
		if label > 0 {
			c.text(label-4, y+height/2+4, "end", "", fit(r.Name, label-4))
			c.text(right+14, y+height/2+4, "start", r.Kind, words)
			y += height / 2
		} else {
			c.text(left, y+14, "start", "halo", fit(r.Name, c.width-textWidth(words)-20))
			c.text(c.width-4, y+14, "end", "halo "+r.Kind, words)
			y += 28
		}
		class := "whisker"
		if r.Kind == "open" {
			class = "axis"
		}
		c.line(x.at(r.Low), y, x.at(r.High), y, class)
		c.line(x.at(r.Low), y-4, x.at(r.Low), y+4, class)
		c.line(x.at(r.High), y-4, x.at(r.High), y+4, class)
		c.rect(x.at(r.Ratio)-4, y-4, 8, 8, r.Kind, r.Name+": "+r.Words)
	}
	return floor + 22
}

// times formats a ratio.
func times(v float64) string { return number(v) + "x" }

func number(v float64) string {
	switch {
	case v >= 9.95:
		return strconv.FormatFloat(v, 'f', 0, 64)
	case v >= 0.995:
		return strconv.FormatFloat(v, 'f', 2, 64)
	}
	return strconv.FormatFloat(v, 'f', 3, 64)
}

// axisTimes formats a ratio as short as possible.
func axisTimes(v float64) string { return short(v) + "x" }
