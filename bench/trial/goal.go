package trial

import (
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	yaml "go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/internal/base/textfile"
)

// Goal is a limit for a metric, with the reason for it.
type Goal struct {
	Cell   string `yaml:"cell"`
	Metric string `yaml:"metric"`
	Target string `yaml:"target"` // default: the last target of the suite
	// Against names another target. Limit then applies to the ratio to it, and the whole confidence
	// interval must keep the limit.
	Against string `yaml:"against"`
	Limit   string `yaml:"limit"` // "<= 60us" or ">= 100"; for a ratio "<= 1/5" or ">= 8"
	// Needs may be strace. The goal is skipped if strace is missing or not permitted.
	Needs  string `yaml:"needs"`
	Reason string `yaml:"reason"`

	metric Metric
	value  float64
}

// ReadGoals reads a YAML list of goals. Errors for unknown fields, unknown metrics and limits in
// the wrong direction name the goal.
func ReadGoals(path string) ([]Goal, error) {
	text, err := textfile.Read(path)
	if err != nil {
		return nil, err
	}
	var goals []Goal
	decoder := yaml.NewDecoder(strings.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&goals); err != nil && !errors.Is(err, io.EOF) {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	if len(goals) == 0 {
		return nil, fmt.Errorf("%s contains no goals: want a list of {cell, metric, limit, reason}", path)
	}
	for i := range goals {
		if err := goals[i].read(); err != nil {
			return nil, fmt.Errorf("%s: goal %d (%s %s): %w", path, i+1, goals[i].Cell, goals[i].Metric, err)
		}
	}
	return goals, nil
}

func (g *Goal) read() (err error) {
	if g.Cell == "" || g.Reason == "" {
		return errors.New("a goal needs a cell, a metric, a limit and a reason")
	}
	if g.Needs != "" && g.Needs != "strace" {
		return fmt.Errorf("needs %q: only strace is known", g.Needs)
	}
	if g.metric, err = MetricNamed(g.Metric); err != nil {
		return err
	}
	least := strings.HasPrefix(g.Limit, ">=")
	if !least && !strings.HasPrefix(g.Limit, "<=") {
		return fmt.Errorf("limit %q: want <= or >= and a value", g.Limit)
	}
	if least != g.metric.Higher {
		return fmt.Errorf("limit %q: %s is better when it is %s", g.Limit, g.Metric, direction(g.metric))
	}
	text := g.Limit[len(">="):]
	if g.Against == "" {
		g.value, err = g.metric.parse(text)
		return err
	}
	over, under, fraction := strings.Cut(strings.TrimSpace(text), "/")
	g.value, err = strconv.ParseFloat(over, 64)
	if fraction && err == nil {
		var by float64
		by, err = strconv.ParseFloat(under, 64)
		g.value /= by
	}
	if err != nil || !(g.value > 0) || math.IsInf(g.value, 1) {
		return fmt.Errorf("limit %q: want a ratio above 0, or a fraction such as 1/5", g.Limit)
	}
	return nil
}

func (g *Goal) holds(v float64) bool {
	if g.metric.Higher {
		return v >= g.value
	}
	return v <= g.value
}
