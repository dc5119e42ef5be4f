package trial

import "strings"

// countedFigure returns the median of a metric's rough figures over the used runs. With unused it
// includes runs in which the generator was the limit, which is only valid for resource usage.
func (c *CellResult) countedFigure(target string, m Metric, unused bool) (float64, bool) {
	var v []float64
	for _, s := range c.Segments {
		if s.Target != target || s.Result == nil || s.Result.Errors > 0 || !s.Result.Verdict.Intact() ||
			s.Result.Part != nil || s.Result.ClocksDiffer || (!s.Used && !unused) {
			continue
		}
		if one, ok := m.Rough(s.Result); ok {
			v = append(v, one)
		}
	}
	if len(v) == 0 {
		return 0, false
	}
	return median(v), true
}

// disturbance returns the reasons against the last run of a target if none of its runs was
// undisturbed. Otherwise, or if requests failed, it returns "".
func (c *CellResult) disturbance(target string) (why string) {
	for _, s := range c.Segments {
		if s.Target != target || s.Result == nil {
			continue
		}
		if s.Result.Errors > 0 || len(rejections(s.Result)) == 0 {
			return ""
		}
		why = strings.Join(rejections(s.Result), "; ")
	}
	return why
}
