package trial

import (
	"math"
	"math/rand/v2"
	"slices"

	"github.com/aclements/go-moremath/stats"
)

const (
	resamples = 10_000
	minPairs  = 4 // number of pairs that a verdict needs
)

// Interval is a confidence interval of a ratio.
type Interval struct {
	Low    float64 `json:"low"`
	High   float64 `json:"high"`
	Level  float64 `json:"level"`  // 0.95: five of a hundred such intervals miss the true value
	Method string  `json:"method"` // t or bca, whichever is wider
}

// Spans reports whether the interval contains 1, which means no difference.
func (i Interval) Spans() bool { return i.Low <= 1 && i.High >= 1 }

// paired returns the geometric mean of ratios and its confidence interval. The arguments are the
// logarithms of the ratios, one for each pair.
//
// The interval is the wider one of two. The BCa bootstrap works for any distribution, but is too
// narrow for few pairs. Student's t on the logarithms is correct for few pairs if the noise is
// symmetric.
func paired(logs []float64, level float64, seed uint64) (ratio float64, i Interval) {
	m, sd := meanSD(logs)
	n := float64(len(logs))
	half := studentQuantile(1-(1-level)/2, len(logs)-1) * sd / math.Sqrt(n)
	i = Interval{m - half, m + half, level, "t"}
	if low, high := bca(logs, level, seed); high-low > i.High-i.Low {
		i = Interval{low, high, level, "bca"}
	}
	i.Low, i.High = math.Exp(i.Low), math.Exp(i.High)
	return math.Exp(m), i
}

func meanSD(x []float64) (m, sd float64) {
	for _, v := range x {
		m += v
	}
	m /= float64(len(x))
	for _, v := range x {
		sd += (v - m) * (v - m)
	}
	return m, math.Sqrt(sd / float64(len(x)-1))
}

// bca returns Efron's bootstrap interval of the mean, corrected for bias and skew.
func bca(x []float64, level float64, seed uint64) (low, high float64) {
	m, sd := meanSD(x)
	if sd <= 1e-12*math.Abs(m) {
		return m, m
	}
	random := rand.New(rand.NewPCG(seed, 0x6d696c6c72616365))
	n := len(x)
	means := make([]float64, resamples)
	below := 0.0
	for i := range means {
		sum := 0.0
		for range n {
			sum += x[random.IntN(n)]
		}
		means[i] = sum / float64(n)
		switch {
		case means[i] < m:
			below++
		case means[i] == m:
			below += 0.5
		}
	}
	slices.Sort(means)
	bias := normalQuantile(min(max(below, 1), resamples-1) / resamples)
	var squares, cubes float64 // sums of powers of the changes of the mean when one value is left out
	for _, v := range x {
		d := (v - m) / float64(n-1)
		squares += d * d
		cubes += d * d * d
	}
	skew := cubes / (6 * math.Pow(squares, 1.5))
	at := func(p float64) float64 {
		z := bias + normalQuantile(p)
		q := normalBelow(bias + z/(1-skew*z))
		return means[min(max(int(q*resamples), 0), resamples-1)]
	}
	return at((1 - level) / 2), at(1 - (1-level)/2)
}

// studentQuantile returns the quantile p of Student's t distribution.
func studentQuantile(p float64, freedom int) float64 {
	return stats.InvCDF(stats.TDist{V: float64(freedom)})(p)
}

func normalBelow(z float64) float64    { return (1 + math.Erf(z/math.Sqrt2)) / 2 }
func normalQuantile(p float64) float64 { return math.Sqrt2 * math.Erfinv(2*p-1) }

func geometricMean(x []float64) float64 {
	sum := 0.0
	for _, v := range x {
		sum += math.Log(v)
	}
	return math.Exp(sum / float64(len(x)))
}

// MeanRatio returns the geometric mean of the ratios of pairs, with its confidence interval of 95
// %. The interval is nil if there are too few pairs for a verdict.
func MeanRatio(ratios []float64) (float64, *Interval) {
	if len(ratios) < minPairs {
		return geometricMean(ratios), nil
	}
	logs := make([]float64, len(ratios))
	for i, r := range ratios {
		logs[i] = math.Log(r)
	}
	mean, interval := paired(logs, level, 1)
	return mean, &interval
}
