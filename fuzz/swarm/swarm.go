// Package swarm generates the scripts of the storage targets by swarm testing: each script draws a
// few kinds of operations, with unequal weights, and leaves the others out. A uniform mix rarely
// builds a deep state, because some operation soon undoes it. A script without truncations and
// restarts grows a long log, and one with little else repeats them in every order.
//
// An input that begins with Marker stands for the script that its hash generates, so each mutation
// of such an input is a new script. All other inputs are scripts as they are.
package swarm

import (
	"bytes"
	"flag"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"strconv"
	"strings"
)

// Marker begins an input that stands for a generated script.
const Marker = "\xf5\xa7"

// Grammar describes the scripts of a target, in which an operation is a letter and an argument.
//
// A phrase is a series of words such as "r H255 c". A word without a number gets a random argument.
// Bars separate the phrases of a list.
type Grammar struct {
	Header   func(r *rand.Rand) []byte // returns the bytes before the first operation
	Required []string                  // lists of phrases; a script draws one phrase of each list
	Letters  string                    // single operations, of which a script draws a few
	Phrases  string                    // a list of phrases, of which a script draws a few
	Longest  int                       // the largest number of operations
}

// Expand returns the script for which an input stands.
func (g *Grammar) Expand(input []byte) []byte {
	if !bytes.HasPrefix(input, []byte(Marker)) {
		return input
	}
	hash := fnv.New64a()
	hash.Write(input)
	r := rand.New(rand.NewPCG(hash.Sum64(), 1))
	header := g.Header(r)
	phrases := g.draw(r)
	// Arguments that repeat make operations meet at one key, producer or file.
	favorites := [...]byte{0, 255, byte(r.Uint32()), byte(r.Uint32()), byte(r.IntN(32))}
	choices := len(favorites) << r.IntN(4)
	var script []byte
	for length := g.Longest/4 + r.IntN(g.Longest*3/4); len(script) < 2*length; {
		for word := range strings.FieldsSeq(phrases[r.IntN(len(phrases))]) {
			argument := byte(r.Uint32())
			if fixed, err := strconv.Atoi(word[1:]); err == nil {
				argument = byte(fixed)
			} else if i := r.IntN(choices); i < len(favorites) {
				argument = favorites[i]
			}
			script = append(script, word[0], argument)
		}
	}
	return append(header, script[:min(len(script), 2*g.Longest)]...)
}

// draw returns the phrases of one script. Each is repeated according to its weight.
func (g *Grammar) draw(r *rand.Rand) (phrases []string) {
	addOneOf := func(list []string, weight int) {
		phrase := list[r.IntN(len(list))]
		for range weight {
			phrases = append(phrases, phrase)
		}
	}
	for _, list := range g.Required {
		addOneOf(strings.Split(list, "|"), 2<<r.IntN(3))
	}
	for range 1 + r.IntN(7) {
		addOneOf(strings.Split(g.Letters, ""), 1<<r.IntN(3))
	}
	for range r.IntN(4) {
		addOneOf(strings.Split(g.Phrases, "|"), 1<<r.IntN(3))
	}
	return phrases
}

// Seeds returns inputs that stand for generated scripts. Go's fuzzer gives each seed about the same
// time, so count decides the share of generated scripts in a search. A test run that does not search
// gets only a few.
func Seeds(count int) (seeds [][]byte) {
	if f := flag.Lookup("test.fuzz"); f == nil || f.Value.String() == "" {
		count = min(count, 16)
	}
	for i := range count {
		seeds = append(seeds, fmt.Appendf(nil, "%s%064d", Marker, i)) // so long that most mutations miss the marker
	}
	return seeds
}
