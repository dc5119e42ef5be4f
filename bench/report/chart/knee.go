package chart

import (
	"cmp"
	"fmt"
	"math"
)

// Knee shows latency by rate. The curve is flat while a target keeps up, and steep above that rate.
type Knee struct {
	Lines []KneeLine
	Limit float64 // objective in ms; 0: none
	What  string  // name of the percentile, for the axis
	Unit  string  // unit of the rates; default: records/s
}

// KneeLine belongs to one target.
type KneeLine struct {
	Name    string
	Series  int
	Points  []KneePoint // ascending by rate
	Highest float64     // the rate to mark; 0: none
	Mark    string      // the words between the name and that rate; default: " held"
}

// KneePoint is a rate that was tested.
type KneePoint struct {
	Rate, Millis float64
	Held         bool
	Told         string
}

func (f Knee) draw(c *canvas) float64 {
	unit := cmp.Or(f.Unit, "records/s")
	perSecond := "/s"
	if f.Unit != "" {
		perSecond = " " + f.Unit
	}
	low := math.Inf(1)
	high := f.Limit
	least := math.Inf(1)
	most := 0.0
	if f.Limit > 0 {
		low = f.Limit
	}
	var keys []key
	for _, l := range f.Lines {
		for _, p := range l.Points {
			least, most = min(least, p.Rate), max(most, p.Rate)
			if !math.IsNaN(p.Millis) {
				low, high = min(low, p.Millis), max(high, p.Millis)
			}
		}
		keys = append(keys, key{l.Name, "curve " + series(l.Series), false, l.Series + 1})
	}
	c.legend(keys)
	const left = 52.0
	height := 280.0
	if c.narrow() {
		height = 230
	}
	top := c.top + 18
	floor := c.top + height
	right := c.width - 14
	y := logarithmic(low, high, floor, top, Millis)
	ticks := 8
	if c.narrow() {
		ticks = 4
	}
	x := linear(most, left, right, ticks, Count)
	if most > 10*least { // doubled rates would crowd the left end
		x = logarithmic(least, most, left, right, Count)
		x.thin(44)
	}
	c.text(left, top-6, "start", "quiet", f.What)
	c.yAxis(y, left, right)
	for _, t := range x.ticks {
		c.line(x.at(t.value), top, x.at(t.value), floor, "grid")
		c.text(x.at(t.value), floor+16, "middle", "quiet", t.label)
	}
	c.text(right, floor+32, "end", "quiet", unit+"; hollow: overloaded or not valid")
	if f.Limit > 0 {
		c.line(left, y.at(f.Limit), right, y.at(f.Limit), "limit")
		c.text(left+4, y.at(f.Limit)-4, "start", "limit-text", "objective "+Millis(f.Limit))
	}
	for _, l := range f.Lines { // first, so that no line crosses a label
		if l.Highest > 0 {
			c.line(x.at(l.Highest), top, x.at(l.Highest), floor, "thin dotted "+series(l.Series))
		}
	}
	for _, l := range f.Lines {
		var points []point
		for _, p := range l.Points {
			points = append(points, point{x.at(p.Rate), y.at(p.Millis)})
		}
		c.polyline(points, "curve "+series(l.Series))
		for k, p := range l.Points {
			class := series(l.Series)
			if !p.Held {
				class = "hollow " + class
			}
			if !math.IsNaN(p.Millis) {
				c.circle(points[k].x, points[k].y, 4.5, class, fmt.Sprintf("%s, %s %s: %s", l.Name, Count(p.Rate), unit, p.Told))
			}
		}
	}
	for i, l := range f.Lines {
		if l.Highest > 0 {
			at := x.at(l.Highest)
			anchor := "start"
			if at > (left+right)/2 {
				anchor = "end"
				at -= 8
			}
			label := l.Name + cmp.Or(l.Mark, " held") + " " + Count(l.Highest) + perSecond
			if anchor == "end" {
				at = max(at, left+textWidth(label))
			} else {
				at = min(at, right-textWidth(label))
			}
			c.text(at+4, top+16+float64(i)*16, anchor, "halo", label)
		}
	}
	return floor + 38
}
