package text

import "strings"

// Nearest returns the most similar candidate, or "".
func Nearest(name string, candidates []string) string {
	best, limit := "", max(2, len([]rune(name))/4)+1
	for _, candidate := range candidates {
		if strings.EqualFold(name, candidate) {
			return candidate
		}
		if d := Distance(name, candidate, limit); d < limit {
			best, limit = candidate, d
		}
	}
	if best == "" && len(name) >= 3 {
		for _, candidate := range candidates {
			if strings.HasPrefix(candidate, name) {
				return candidate
			}
		}
	}
	return best
}

// DidYouMean returns a hint: the most similar candidate, if there is one, and the text in
// otherwise.
func DidYouMean(name string, candidates []string, otherwise string) string {
	if near := Nearest(name, candidates); near != "" {
		return strings.TrimSuffix("did you mean "+Printable(near)+"? "+otherwise, " ")
	}
	return otherwise
}
