package report

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/bench"
	"github.com/millrace/millrace/bench/report/chart"
	"github.com/millrace/millrace/bench/trial"
	"github.com/millrace/millrace/internal/base/text"
)

// knees holds the sweeps of one workload with the same objectives.
type knees struct {
	name   string
	sweeps []*trial.Swept
}

func (d *Document) knees() (all []*knees) {
	key := func(s *trial.Swept) string {
		spec := s.Spec
		spec.Rate = 0
		return spec.Name + workload(spec) + strings.Join(s.SLOs, ",")
	}
	for _, s := range d.Sweeps {
		i := slices.IndexFunc(all, func(k *knees) bool { return key(k.sweeps[0]) == key(s) })
		if i < 0 {
			spec := s.Spec
			spec.Rate = 0
			cell, _ := name(&bench.Result{Spec: spec})
			all, i = append(all, &knees{name: cell}), len(all)
		}
		all[i].sweeps = append(all[i].sweeps, s)
	}
	return all
}

// objective returns the first objective for a latency: its name, its value in a result and its
// limit in ms.
func (k *knees) objective() (what string, of func(*bench.Result) float64, limit float64) {
	which, quantile := bench.LatencyEndToEnd, percentiles[2]
	if k.sweeps[0].Spec.Consume == "after" {
		which = bench.LatencyProduce
	}
	for _, text := range k.sweeps[0].SLOs {
		slo, err := trial.ParseSLO(text)
		if err != nil || slo.Metric.Unit != "ms" {
			continue
		}
		key, name, _ := strings.Cut(slo.Metric.Name, ".")
		if i := slices.IndexFunc(percentiles, func(p percentile) bool { return p.name == name }); i >= 0 {
			which = key
			quantile = percentiles[i]
			limit = slo.Limit
			break
		}
	}
	return plainWords(which + "." + quantile.name), func(r *bench.Result) float64 {
		d := cmp.Or(r.Latency[which], r.Latency[bench.LatencyProduce])
		if d == nil {
			return 0
		}
		return quantile.at(d)
	}, limit
}

// chart shows the median of the runs at each rate.
func (k *knees) chart(series func(target string) int) chart.Knee {
	what, of, limit := k.objective()
	f := chart.Knee{What: what, Limit: limit}
	for _, s := range k.sweeps {
		l := chart.KneeLine{Name: s.Target.Name, Series: series(s.Target.Name), Highest: s.Highest}
		if len(s.SLOs) == 0 {
			l.Highest, l.Mark = s.Knee, ": knee at"
			if s.Bounded != "broker" {
				l.Mark = ": no knee up to"
			}
		}
		byRate := map[float64][]trial.Point{}
		for _, p := range s.Points {
			byRate[p.Rate] = append(byRate[p.Rate], p)
		}
		for rate, points := range byRate {
			slices.SortFunc(points, func(a, b trial.Point) int { return cmp.Compare(of(a.Result), of(b.Result)) })
			middle, held := points[len(points)/2], rate <= s.Highest
			if s.Knee > 0 { // a curve repeats only unusable runs
				curve := s.Curve()
				middle = curve[slices.IndexFunc(curve, func(p trial.Point) bool { return p.Rate == rate })]
				held = middle.Held && !middle.Vain
			}
			if ms := of(middle.Result); ms > 0 {
				l.Points = append(l.Points, chart.KneePoint{Rate: rate, Millis: ms, Held: held, Told: strings.TrimSuffix(digits(ms)+" ms, "+middle.Why, ", ")})
			}
		}
		slices.SortFunc(l.Points, func(a, b chart.KneePoint) int { return cmp.Compare(a.Rate, b.Rate) })
		f.Lines = append(f.Lines, l)
	}
	return f
}

func (k *knees) title() string {
	if name := k.sweeps[0].Spec.Name; name != "" {
		return name + ": latency by rate"
	}
	return "Latency by rate"
}

// subtitle says what the marked rate of each line means.
func (k *knees) subtitle() string {
	if objectives := k.sweeps[0].SLOs; len(objectives) > 0 {
		return "Objective: " + strings.Join(objectives, " and ") + "."
	}
	return "The knee is the highest rate whose p99 is within three times that of the low rates, or within 1 ms of it."
}

// conditions says what was measured, and names the cold JVMs.
func (k *knees) conditions() string {
	text := sentenceCase(records(&k.sweeps[0].Spec))
	for _, s := range k.sweeps {
		if slices.ContainsFunc(s.Points, func(p trial.Point) bool { _, cold := p.Result.Compiling(); return cold }) {
			text += coldSentence(s.Target.Name)
		}
	}
	return text
}

// sentence returns the marked rate of each target, without the reasons.
func (k *knees) sentence() string {
	var parts []string
	for _, s := range k.sweeps {
		rate := s.Knee
		verb := "stays fast"
		least := ""
		if len(s.SLOs) > 0 {
			rate, verb = s.Highest, "meets the objective"
		}
		if s.Bounded != "broker" {
			least = "at least "
		}
		if rate == 0 {
			parts = append(parts, "no rate was found at which "+s.Target.Name+" "+verb)
		} else {
			parts = append(parts, fmt.Sprintf("%s %s up to %s%s\u00a0records/s", s.Target.Name, verb, least, text.Thousands(int64(rate+0.5))))
		}
	}
	return strings.Join(parts, "; ")
}

func (k *knees) section(p *page, i int, series func(string) int, withChart bool) {
	p.put(`<section id="s%d"><h2>%s</h2><p>%s</p><dl class="facts">`, i, k.title(), sentenceCase(load(&bench.Result{Spec: k.sweeps[0].Spec})))
	for _, s := range k.sweeps {
		if len(s.Points) > 0 {
			p.put(`<dt>%s</dt><dd>durability %s</dd>`, s.Target.Name, durabilityText(s.Points[0].Result))
		}
	}
	p.put(`</dl><p>%s</p>`, k.subtitle())
	if withChart {
		p.figure(k.sentence()+".", "", k.chart(series), 340, 900)
	}
	for _, s := range k.sweeps {
		var body [][]any
		points := slices.Clone(s.Points)
		slices.SortStableFunc(points, func(a, b trial.Point) int { return cmp.Compare(a.Rate, b.Rate) })
		what, of, _ := k.objective()
		for _, point := range points {
			held := "no"
			if point.Held {
				held = "yes"
			}
			u := usage(point.Result)
			body = append(body, []any{text.Thousands(int64(point.Rate + 0.5)), text.Thousands(int64(point.Result.Load.Achieved + 0.5)),
				held, digits(of(point.Result)), u.cores, u.perGigabyte, point.Why})
		}
		p.put(`<details><summary>%s: all runs</summary>`, s.Target.Name)
		p.grid(s.Words, 0, []string{"records/s asked", "achieved", "held", what + " (ms)", "cores", "CPU-s/GB", "why"}, body)
		p.put(`</details>`)
	}
	p.put(`</section>`)
}
