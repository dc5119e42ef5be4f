package console

import (
	"cmp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/node/observe"
	"github.com/millrace/millrace/internal/recorder"
)

// latencyPage has the latency of one API over the last hour, and the slow requests of all APIs.
type latencyPage struct {
	Restricted bool               `json:"restricted"` // the user sees only its own slow requests
	Gaps       *problem           `json:"gaps"`
	Count      int64              `json:"count"`
	Summary    recorder.Quantiles `json:"summary"`
	Phases     []phaseRow         `json:"phases"`
	Points     []latencyPoint     `json:"points"`
	Causes     map[string]int     `json:"causes"` // the number of slow requests with each cause
	Slow       list[slowRow]      `json:"slow"`
	Pauses     []pauseRow         `json:"pauses"`
}

type phaseRow struct {
	Name string `json:"name"`
	recorder.Quantiles
}

type latencyPoint struct {
	At int64 `json:"at"` // ms since 1970
	recorder.Quantiles
}

type slowRow struct {
	Request  recorder.Slow `json:"request"`
	Sentence string        `json:"sentence"`
}

type pauseRow struct {
	At       time.Time `json:"at"`
	Node     int32     `json:"node"`
	Sentence string    `json:"sentence"`
}

const shownSlow = 50

func (c *call) latency() (any, error) {
	api, cause := cmp.Or(c.param("api"), "Produce"), c.param("cause")
	if !slices.Contains([]string{"Produce", "Fetch", "Other"}, api) {
		return nil, invalid("api %q: expected Produce, Fetch or Other", api)
	}
	report := c.observe(observe.Query{Slow: true, Latency: true})
	summary := recorder.Summary(report.Latency, api)
	page := latencyPage{Restricted: report.Restricted, Gaps: gapsOf(report), Count: summary.Count, Summary: summary.Latency,
		Phases: []phaseRow{}, Points: []latencyPoint{}, Causes: map[string]int{}, Pauses: []pauseRow{}}
	for phase, q := range summary.Phases {
		if q.Max > 0 {
			page.Phases = append(page.Phases, phaseRow{recorder.Phase(phase).String(), q})
		}
	}
	for _, p := range recorder.Series(report.Latency, api) {
		if p.Count > 0 {
			page.Points = append(page.Points, latencyPoint{p.At.UnixMilli(), p.Latency})
		}
	}
	var slow []slowRow
	for i := range report.Slow {
		s := &report.Slow[i]
		page.Causes[s.Cause.String()]++
		if cause == "" || cause == s.Cause.String() {
			slow = append(slow, slowRow{*s, s.Sentence()})
		}
	}
	page.Slow.Rows, page.Slow.More = firstOf(slow, shownSlow)
	for _, p := range report.Pauses[:min(len(report.Pauses), 10)] {
		page.Pauses = append(page.Pauses, pauseRow{p.At, p.Node, p.Sentence()})
	}
	return page, nil
}
