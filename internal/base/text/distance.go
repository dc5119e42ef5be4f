package text

// Distance returns how many characters to insert, delete, replace or swap with their neighbour to
// turn one name into the other, but at most limit.
func Distance(name, other string, limit int) int {
	a, b := []rune(name), []rune(other)
	if len(a)-len(b) >= limit || len(b)-len(a) >= limit {
		return limit
	}
	before := make([]int, len(b)+1)
	last := make([]int, len(b)+1)
	next := make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := range a {
		next[0] = i + 1
		for j := range b {
			cost := 1
			if a[i] == b[j] {
				cost = 0
			}
			next[j+1] = min(last[j+1]+1, next[j]+1, last[j]+cost)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				next[j+1] = min(next[j+1], before[j-1]+1)
			}
		}
		spare := before
		before, last = last, next
		next = spare
	}
	return min(last[len(b)], limit)
}
