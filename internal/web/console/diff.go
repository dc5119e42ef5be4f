package console

import "strings"

const (
	// shownLines limits the lines of a schema that the page gets.
	shownLines = 5000
	// largestComparison limits the product of the numbers of lines between the first and the last
	// difference. Beyond it all these lines count as changed.
	largestComparison = 4 << 20
)

// linePair is a row of two texts side by side. A side is null where its text has no line.
type linePair struct {
	Old     *string `json:"old"`
	New     *string `json:"new"`
	Changed bool    `json:"changed,omitempty"`
}

// linesOf returns the first lines of a text, and whether it has more.
func linesOf(text string) (lines []string, cut bool) {
	lines = strings.SplitN(text, "\n", shownLines+1)
	return lines[:min(len(lines), shownLines)], len(lines) > shownLines
}

// sideBySide aligns two texts at their longest common subsequence of lines. A comma at the end of a
// line does not count, because an element that is appended to JSON adds one to the line before.
func sideBySide(older, newer []string) (rows []linePair) {
	numbers := map[string]int{}
	numbered := func(lines []string) (all []int) {
		for _, line := range lines {
			line = strings.TrimSuffix(line, ",")
			if _, known := numbers[line]; !known {
				numbers[line] = len(numbers)
			}
			all = append(all, numbers[line])
		}
		return all
	}
	i, j := 0, 0
	changedUpTo := func(endOld, endNew int) {
		for i < endOld || j < endNew {
			row := linePair{Changed: true}
			if i < endOld {
				row.Old, i = &older[i], i+1
			}
			if j < endNew {
				row.New, j = &newer[j], j+1
			}
			rows = append(rows, row)
		}
	}
	for _, match := range commonLines(numbered(older), numbered(newer)) {
		changedUpTo(match[0], match[1])
		rows = append(rows, linePair{Old: &older[i], New: &newer[j]})
		i, j = i+1, j+1
	}
	changedUpTo(len(older), len(newer))
	return rows
}

// commonLines returns the indexes in a and b of a longest common subsequence.
func commonLines(a, b []int) (matches [][2]int) {
	first := 0
	endA := len(a)
	endB := len(b)
	for ; first < min(endA, endB) && a[first] == b[first]; first++ {
		matches = append(matches, [2]int{first, first})
	}
	for first < min(endA, endB) && a[endA-1] == b[endB-1] {
		endA, endB = endA-1, endB-1
	}
	if n, m := endA-first, endB-first; n*m <= largestComparison {
		// The cell of i and j has the length of the subsequence for the lines from i and from j on.
		lengths := make([]uint16, (n+1)*(m+1))
		cell := func(i, j int) *uint16 { return &lengths[(i-first)*(m+1)+j-first] }
		for i := endA - 1; i >= first; i-- {
			for j := endB - 1; j >= first; j-- {
				*cell(i, j) = max(*cell(i+1, j), *cell(i, j+1))
				if a[i] == b[j] {
					*cell(i, j) = *cell(i+1, j+1) + 1
				}
			}
		}
		for i, j := first, first; i < endA && j < endB; {
			switch {
			case a[i] == b[j]:
				matches = append(matches, [2]int{i, j})
				i = i + 1
				j = j + 1
			case *cell(i+1, j) >= *cell(i, j+1):
				i++
			default:
				j++
			}
		}
	}
	for ; endA < len(a); endA, endB = endA+1, endB+1 {
		matches = append(matches, [2]int{endA, endB})
	}
	return matches
}
